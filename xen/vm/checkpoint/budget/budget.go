// Package budget divides one host's checkpoint memory among its VMs.
//
//	┌─ own ─┬─ own ─┬─ own ─┬─────── for loans ───────┬─ common reserve ─┐
//	└────────── 3/8 ────────┴────────── 3/8 ──────────┴─────── 1/4 ──────┘
//
// Each VM that sends or receives checkpoints has a share, which no other VM can take: an equal part of its own, and a loan while it is
// busy. A VM that is alone has both in full. It plans to stay within its share, and takes from the reserve when a checkpoint turns out
// larger. A reservation succeeds or fails at once. Nothing ever waits for the budget, so two hosts that send to each other cannot
// deadlock, and a stalled VM delays no other.
package budget

import (
	"math"
	"sync"
	"time"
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

// shareable returns the budget without its reserve, which is a quarter.
func (b *Budget) shareable() int64 { return b.limit - b.limit/4 }

// guaranteed returns the part that is split equally among the accounts.
func (b *Budget) guaranteed() int64 { return b.shareable() / 2 }

// lendable returns the part that follows need.
func (b *Budget) lendable() int64 { return b.shareable() - b.guaranteed() }

// own returns the share of an account without a loan.
func (b *Budget) own() int64 { return b.guaranteed() / int64(max(len(b.open), 1)) }

func (b *Budget) share(a *Account) int64 {
	if len(b.open) <= 1 {
		return b.shareable()
	}
	return b.own() + a.loan
}

// Account is one VM's use of a budget. The zero value belongs to no budget and has no limit.
type Account struct {
	budget   *Budget
	used     int64
	loan     int64
	need     int64 // the largest of late
	neededAt time.Time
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
		a.loan, a.need = 0, 0
	}
}

// Share returns how many bytes the account can count on. It changes when accounts are opened or closed, and with its own Need.
func (a *Account) Share() int64 {
	b := a.budget
	if b == nil {
		return math.MaxInt32
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.share(a)
}

const (
	// needHalfLife is after how long an account's largest need counts half.
	needHalfLife = 15 * time.Second
	// headroom is how many times its need an account may have. A throttled VM cannot show more need than its share.
	headroom = 3
)

// Need tells what share the VM's last checkpoint would have filled, and adjusts its loan. Loans that compete become equal. A loan
// shrinks only here, when its VM can plan for less, and grows only by what the others have given back.
func (a *Account) Need(bytes int64) {
	b := a.budget
	if b == nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.open[a] == 0 {
		return
	}
	// With the headroom, half of the need still leaves room for the checkpoint that has set it.
	if now, periods := time.Now(), time.Since(a.neededAt)/needHalfLife; bytes >= a.need || periods > 0 {
		a.need, a.neededAt = max(bytes, a.need>>periods), now
	}
	free, unwanted, borrowers := b.lendable(), b.lendable(), int64(1)
	for other := range b.open {
		if other == a {
			continue
		}
		free -= max(other.loan, other.used-b.own())
		if wanted := b.wanted(other); wanted > 0 {
			unwanted -= wanted
			borrowers++
		}
	}
	fair := max(b.lendable()/borrowers, unwanted)
	a.loan = min(b.wanted(a), fair, max(free, a.loan))
}

// wanted returns the loan that an account would like.
func (b *Budget) wanted(a *Account) int64 { return max(headroom*a.need-b.own(), 0) }

// Repay gives up the loan of a VM whose checkpoints have ended.
func (a *Account) Repay() {
	if b := a.budget; b != nil {
		b.mu.Lock()
		defer b.mu.Unlock()
		a.loan, a.need = 0, 0
	}
}

// Reserve takes n bytes if they are free, and reports whether it did. It never takes the unused part of another account's share.
func (a *Account) Reserve(n int64) bool {
	b := a.budget
	if b == nil {
		return true
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	free := b.limit - b.used
	if b.open[a] == 0 || a.used+n > b.share(a) {
		for other := range b.open {
			if other != a {
				free -= max(b.share(other)-other.used, 0)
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
