package workload

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"holdfast/reports/history"
	"holdfast/xen/qualify/service"
)

// MaxClients is the largest number of clients of one guest, unless there are as many keys as clients: all of them touch
// every key, and more would make the check of a key hopeless. A bank is checked as a whole, and never has more.
const MaxClients = 8

// MaxKeys is the largest number of keys. Each is written once before a run begins.
const MaxKeys = 4096

// Load is what the clients of one guest do.
type Load struct {
	// Object names the guest in the history.
	Object string
	// Clients is their number, see MaxClients; Keys that of the keys they all use, 1 to MaxKeys.
	Clients, Keys int
	// Bank: the keys are accounts, two at least, and the service's sessions are a Bank.
	Bank bool
	// Balances are what the accounts have at first, one for each key; nil: service.Opening.
	Balances []int64
	// Rate is how many operations per second they begin together, above 0. A client makes one operation at a time, so slow
	// answers make it less.
	Rate float64
	// Timeout is how long an operation may take before its client gives it up. Connect is how long a new
	// connection may take until its service answers.
	Timeout, Connect time.Duration
	// Retry is how long a client waits after a connection that failed; 0: 100 ms. A service that starts on a slow host has no time for
	// clients that knock all the time.
	Retry time.Duration
	// First is how long the first writes may take together, with the connections for them; 0: until the context ends.
	First time.Duration
	// Seed chooses operations and keys, and when each begins.
	Seed uint64
}

// ErrLoad is returned for a Load that cannot be.
var ErrLoad = errors.New("workload: bad load")

func (l *Load) validate() error {
	most := MaxClients
	if !l.Bank {
		most = max(most, l.Keys)
	}
	switch {
	case l.Clients < 1 || l.Clients > most:
		return fmt.Errorf("%w: %d clients; 1 to %d", ErrLoad, l.Clients, most)
	case l.Keys < 1 || l.Keys > MaxKeys:
		return fmt.Errorf("%w: %d keys; 1 to %d", ErrLoad, l.Keys, MaxKeys)
	case l.Bank && l.Keys < 2:
		return fmt.Errorf("%w: a bank with one account", ErrLoad)
	case l.Rate <= 0 || l.Timeout <= 0 || l.Connect <= 0:
		return fmt.Errorf("%w: rate %v/s, time-out %v, time to connect %v; all three above 0", ErrLoad, l.Rate, l.Timeout, l.Connect)
	}
	return nil
}

// period is the mean time from the beginning of an operation of one client to that of its next.
func (l *Load) period() time.Duration {
	return max(time.Duration(float64(l.Clients)/l.Rate*float64(time.Second)), 2)
}

// Stats counts what the clients met.
type Stats struct {
	// Resets are sessions that ended with an error of the network or the service; Timeouts those in which an
	// operation took too long.
	Resets, Timeouts int64
	// Boots names the starts of the guest that sessions met, in the order in which they were met first, where the
	// service tells.
	Boots []string
}

// header is the beginning of the history: nothing is known of any key before its first write.
func (l *Load) header() history.History {
	if l.Bank {
		balances := l.Balances
		if balances == nil {
			balances = slices.Repeat([]int64{service.Opening}, l.Keys)
		}
		return history.History{Model: history.Bank, Object: l.Object, Balances: balances}
	}
	return history.History{Model: history.CASRegister, Object: l.Object, Initial: history.Nil}
}
