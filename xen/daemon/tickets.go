package daemon

import (
	"fmt"

	"holdfast/xen/network/echo"
	"holdfast/xen/vm/guestnet"
)

// ticketOwner names this member to the kernel.
func (c *Config) ticketOwner() string { return string(c.Members[c.Engine.ID].Key) }

// silencePredecessor makes sure that the kernel answers no barrier for an earlier daemon, of whose tickets the engine knows nothing (R2).
// That daemon may have had other settings.
func silencePredecessor(cfg *Config) error {
	if cfg.Hypervisor == nil || cfg.Network != nil {
		return nil
	}
	if err := echo.WithdrawAll(cfg.ticketOwner()); err != nil {
		return fmt.Errorf("make sure that the kernel answers no barriers for an earlier daemon; if this persists, reboot the host: %w", err)
	}
	return nil
}

func (p *parts) ticketIssuer(cfg *Config) *guestnet.Issuer {
	if !cfg.KernelAnswers {
		return nil
	}
	return guestnet.NewIssuer(p.node, cfg.ticketOwner())
}
