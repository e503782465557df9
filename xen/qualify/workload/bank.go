package workload

import (
	"context"

	"holdfast/reports/history"
	"holdfast/xen/qualify/service"
)

// Bank is a Session whose keys can be accounts, each with service.Opening at first. Its errors mean what those of Session mean.
type Bank interface {
	// Transfer moves an amount as one operation. done is false if the first account has less.
	Transfer(ctx context.Context, from, to int, amount int64) (done bool, err error)
	// Balances returns what the first accounts have at one instant.
	Balances(ctx context.Context, accounts int) ([]int64, error)
}

// chooseInBank returns the next operation of a bank's client. Amounts are large, so that some transfers are refused.
func (c *client) chooseInBank() op {
	if c.doubt || c.random.IntN(mixParts) < mixReads {
		return op{what: history.ReadAll}
	}
	accounts := c.run.load.Keys
	from := c.random.IntN(accounts)
	to := (from + 1 + c.random.IntN(accounts-1)) % accounts
	return op{what: history.Transfer, key: from, to: to, value: 1 + c.random.Int64N(service.Opening/2)}
}

// Transfer implements Bank.
func (s *registers) Transfer(ctx context.Context, from, to int, amount int64) (bool, error) {
	reply, err := s.do(ctx, service.Request{Op: service.Transfer, Key: from, To: to, New: amount})
	return !reply.Refused, err
}

// Balances implements Bank.
func (s *registers) Balances(ctx context.Context, accounts int) ([]int64, error) {
	reply, err := s.do(ctx, service.Request{Op: service.Balances, Key: accounts - 1})
	return reply.Balances, err
}
