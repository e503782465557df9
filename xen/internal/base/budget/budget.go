// Package budget divides one host's checkpoint memory among its VMs.
//
//	┌─ share ─┬─ share ─┬─ share ─┬──────── common reserve ────────┐
//	└────── half of the limit ────┴─────────── the other half ─────┘
//
// Each VM that sends or receives checkpoints has an equal share, which no other VM can take. It plans to stay within its share, and borrows from the
// reserve when a checkpoint turns out larger. A reservation succeeds or fails at once. Nothing ever waits for the budget, so two hosts that send to each
// other cannot deadlock, and a stalled VM delays no other.
package budget

import (
	"math"
	"sync"
)

// Budget is a host's checkpoint memory. It is safe for concurrent use, as its accounts are.
type Budget struct {
	limit int64

	mu   sync.Mutex
	used int64
	peak int64
	open map[*Account]int // how often each was opened
}

// New returns a budget of limit bytes.
func New(limit int64) *Budget { return &Budget{limit: limit, open: map[*Account]int{}} }

// Usage returns the limit, the bytes reserved now, and the most that ever were.
func (b *Budget) Usage() (limit, used, peak int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.limit, b.used, b.peak
}

func (b *Budget) share() int64 { return b.limit / 2 / int64(max(len(b.open), 1)) }

// Account is one VM's use of a budget. The zero value belongs to no budget and has no limit.
type Account struct {
	budget *Budget
	used   int64
}

// Account returns a new account. It has no share of its own until it is opened. It must not be copied after its first use.
func (b *Budget) Account() Account { return Account{budget: b} }

// Open gives the account a share until the matching Close. The other shares shrink.
func (a *Account) Open() { a.count(1) }

// Close undoes one Open. Reserved bytes stay so until they are released.
func (a *Account) Close() { a.count(-1) }

func (a *Account) count(n int) {
	b := a.budget
	if b == nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.open[a] += n; b.open[a] <= 0 {
		delete(b.open, a)
	}
}

// Share returns how many bytes the account can count on. It changes when accounts are opened or closed.
func (a *Account) Share() int64 {
	b := a.budget
	if b == nil {
		return math.MaxInt32
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.share()
}

// Reserve takes n bytes if they are free, and reports whether it did. It never takes the unused part of another account's share.
func (a *Account) Reserve(n int64) bool {
	b := a.budget
	if b == nil {
		return true
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	free, share := b.limit-b.used, b.share()
	if b.open[a] == 0 || a.used+n > share {
		for other := range b.open {
			if other != a {
				free -= max(share-other.used, 0)
			}
		}
	}
	if n > free {
		return false
	}
	a.used += n
	b.used += n
	b.peak = max(b.peak, b.used)
	return true
}

// Release returns n reserved bytes.
func (a *Account) Release(n int64) {
	b := a.budget
	if b == nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	a.used -= n
	b.used -= n
}
