package main

import (
	"context"
	"fmt"
	"math"
	"time"

	"holdfast/xen/lab"
	"holdfast/xen/lab/agent"
)

// The baseline is a clone of the guest that stays unprotected, on a third host that is in no pool.
const baselineHost, baselineGuest = "c", 1

// baseline returns a bench whose workloads run in the clone.
func (b *bench) baseline() *bench {
	return &bench{options: b.options, lab: b.lab, guestNumber: baselineGuest}
}

// separateClone gives the clone addresses of its own. Until then it has those of the guest, which is unplugged meanwhile.
func (b *bench) separateClone(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, stepLimit)
	defer cancel()
	port := "vif$(xl domid " + guestName + ").0"
	if b.machine == emulated {
		port += "-emu"
	}
	if _, err := b.onHost(ctx, hosts[0], "ip link set "+port+" nomaster"); err != nil {
		return err
	}
	if err := b.awaitGuest(ctx); err != nil {
		return err
	}
	shell, err := b.dial(ctx, shellPort)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(shell, "ip address flush eth0; ip link set eth0 down; ip link set eth0 address %s up; ip address add %s/24 dev eth0; exit\n",
		agent.GuestMAC(baselineGuest), lab.GuestAddress(baselineGuest))
	if err != nil {
		return err
	}
	if err := b.baseline().awaitGuest(ctx); err != nil {
		return err
	}
	if _, err := b.onHost(ctx, hosts[0], "ip link set "+port+" master xenbr0"); err != nil {
		return err
	}
	return b.awaitGuest(ctx)
}

// awaitGuest waits until the guest's shell answers. Its reply to ARP tells the lab's switch where it is.
func (b *bench) awaitGuest(ctx context.Context) error {
	for {
		if err := b.lab.Ask(ctx, lab.GuestAddress(b.guestNumber)); err != nil {
			return err
		}
		attempt, cancel := context.WithTimeout(ctx, 5*time.Second)
		_, err := b.inGuest(attempt, "true")
		cancel()
		if err == nil || ctx.Err() != nil {
			return err
		}
	}
}

// tolerance is by how much two shares may differ to count as a repetition.
const tolerance = 0.15

// alternate measures the baseline and the protected guest in turns, until a turn repeats the share of the one before or there were
// maxTurns. It returns the medians of all turns. Which of the two goes first alternates too, so that a steady drift cancels out.
func alternate(maxTurns int, baseline, protected func() result) result {
	var rates, bases, shares []float64
	repeated := false
	for turn := 0; turn < maxTurns && !repeated; turn++ {
		var base, own result
		if turn%2 == 0 {
			base, own = baseline(), protected()
		} else {
			own, base = protected(), baseline()
		}
		switch {
		case own.err != nil:
			return own
		case base.err != nil || base.rate == 0:
			return result{err: fmt.Errorf("the unprotected guest: %s", base.describe())}
		}
		share := own.rate / base.rate
		repeated = turn > 0 && math.Abs(share-shares[turn-1]) <= tolerance*max(share, shares[turn-1])
		rates, bases, shares = append(rates, own.rate), append(bases, base.rate), append(shares, share)
	}
	return result{rate: median(rates), base: median(bases), share: median(shares), unsteady: !repeated}
}
