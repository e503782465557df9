package memory

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net"

	"holdfast/xen/hypervisor"
)

// atAgent is where the first page has the state of the guest agent, so that a twin resumes frozen if its guest was.
const atAgent = 88

// The states of a guest agent.
const (
	agentAbsent byte = iota
	agentThawed
	agentFrozen
	agentHung
)

// AgentAddress is the address that the agent reports, besides one on the loopback interface.
const AgentAddress = "192.0.2.7"

// RunAgent starts or stops a stand-in for QEMU's guest agent. A guest boots without one.
func (d *Domain) RunAgent(run bool) {
	state := agentAbsent
	if run {
		state = agentThawed
	}
	_ = d.setPlatformBytes(atAgent, []byte{state}) // one that is gone has no agent either way
}

// HangAgent keeps the agent from answering, until RunAgent.
func (d *Domain) HangAgent() { _ = d.setPlatformBytes(atAgent, []byte{agentHung}) }

// Frozen reports whether the agent has frozen the guest's file systems.
func (d *Domain) Frozen() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.pages[0][atAgent] == agentFrozen
}

// OnFreeze has f run after each freeze, before the agent replies.
func (d *Domain) OnFreeze(f func()) { d.onFreeze.Store(&f) }

func (d *Domain) agentState() byte {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.gone || !d.on {
		return agentAbsent
	}
	return d.pages[0][atAgent]
}

// OpenAgent returns the agent's serial port.
func (d *Domain) OpenAgent() (io.ReadWriteCloser, error) {
	if d.agentState() == agentAbsent {
		return nil, hypervisor.ErrNoAgent
	}
	daemon, guest := net.Pipe()
	go func() {
		defer guest.Close()
		for lines := bufio.NewScanner(guest); lines.Scan(); {
			if reply := d.answerAsAgent(lines.Bytes()); reply != "" {
				_, _ = io.WriteString(guest, reply+"\n") // the next read fails too
			}
		}
	}()
	return daemon, nil
}

func (d *Domain) answerAsAgent(line []byte) string {
	var request struct {
		Execute   string
		Arguments struct{ ID int64 }
	}
	state := d.agentState()
	if state == agentAbsent || state == agentHung || json.Unmarshal(bytes.TrimPrefix(line, []byte{0xff}), &request) != nil {
		return ""
	}
	switch request.Execute {
	case "guest-sync-delimited":
		return fmt.Sprintf("\xff{\"return\": %d}", request.Arguments.ID)
	case "guest-network-get-interfaces":
		return `{"return": [{"ip-addresses": [{"ip-address": "127.0.0.1"}, {"ip-address": "` + AgentAddress + `"}]}]}`
	case "guest-fsfreeze-status":
		return map[byte]string{agentThawed: `{"return": "thawed"}`, agentFrozen: `{"return": "frozen"}`}[state]
	case "guest-fsfreeze-freeze":
		_ = d.setPlatformBytes(atAgent, []byte{agentFrozen})
		if f := d.onFreeze.Load(); f != nil {
			(*f)()
		}
		return `{"return": 1}`
	case "guest-fsfreeze-thaw":
		d.RunAgent(true)
		return fmt.Sprintf(`{"return": %d}`, state-agentThawed)
	}
	return `{"error": {"class": "CommandNotFound"}}`
}
