package echo

import (
	"crypto/rand"
	"errors"
	"fmt"
	"net/netip"

	"github.com/cilium/ebpf"
)

// capacity is how many tickets a Responder holds. They take 3 MiB of the kernel's memory.
const capacity = 32 << 10

// Responder has this host's kernel answer the questions of its tickets. Listen and Close must not be called at the same time.
type Responder struct {
	owner     string
	tickets   *ebpf.Map
	listeners map[netip.AddrPort]*listener
}

// mapName tells the map of one owner from all others. The kernel keeps 15 characters.
func mapName(owner string) string { return fmt.Sprintf("hf_%.12s", owner) }

// NewResponder returns one without tickets. owner is a hexadecimal number that stays the same when the process is started again.
func NewResponder(owner string) (*Responder, error) {
	tickets, err := ebpf.NewMap(&ebpf.MapSpec{
		Name: mapName(owner), Type: ebpf.Hash, KeySize: secretBytes, ValueSize: secretBytes, MaxEntries: capacity,
	})
	if err != nil {
		return nil, fmt.Errorf("create a BPF map: %w", err)
	}
	if err := checkListed(tickets); err != nil {
		return nil, errors.Join(fmt.Errorf("look up a BPF map, as the next process would have to: %w", err), tickets.Close())
	}
	return &Responder{owner: owner, tickets: tickets, listeners: map[netip.AddrPort]*listener{}}, nil
}

// Listen answers the questions that arrive for an address of this host. A further call follows the address to another device, and puts
// back a filter that somebody has removed. It may wait for a lock of the kernel.
func (r *Responder) Listen(address netip.AddrPort) (err error) {
	l := r.listeners[address]
	if l == nil {
		if l, err = newListener(r.owner, address, r.tickets); err != nil {
			return err
		}
		r.listeners[address] = l
	}
	return l.attach()
}

// Issue returns up to count new tickets, fewer if the kernel has no room for them. It does not block.
func (r *Responder) Issue(count int) []Ticket {
	random := make([]byte, 2*secretBytes*count)
	rand.Read(random)
	tickets := Decode(random)
	questions, answers := columns(tickets)
	// Should the kernel have taken more than it says, nobody knows their questions.
	taken, _ := r.tickets.BatchUpdate(questions, answers, nil)
	return tickets[:taken]
}

// Withdraw deletes the tickets of one Issue. A question that arrives after it has succeeded gets no answer. It does not block.
func (r *Responder) Withdraw(tickets []Ticket) error {
	for questions, _ := columns(tickets); len(questions) > 0; {
		deleted, err := r.tickets.BatchDelete(questions, nil)
		switch {
		case errors.Is(err, ebpf.ErrKeyNotExist) && deleted < len(questions):
			deleted++ // the kernel stops at one that it does not have
		case err != nil:
			return fmt.Errorf("delete tickets from the kernel: %w", err)
		}
		questions = questions[deleted:]
	}
	return nil
}

func columns(tickets []Ticket) (questions, answers []secret) {
	for _, t := range tickets {
		questions, answers = append(questions, t.question), append(answers, t.answer)
	}
	return questions, answers
}

// Close ends all answers.
func (r *Responder) Close() error {
	var failures []error
	for _, l := range r.listeners {
		failures = append(failures, l.close())
	}
	return errors.Join(append(failures, r.tickets.Close())...)
}
