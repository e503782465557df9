package budget

import (
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

func TestSharesFollowOpenAccounts(t *testing.T) {
	b := New(1200)
	one, two := b.Account(), b.Account()
	one.Open()
	require.EqualValues(t, 600, one.Share())
	require.True(t, one.Reserve(1200), "alone it may borrow everything")
	require.False(t, one.Reserve(1))
	one.Release(1200)

	two.Open()
	require.EqualValues(t, 300, one.Share())
	require.False(t, one.Reserve(901), "the other share is not for borrowing")
	require.True(t, one.Reserve(900))
	two.Close()
	require.True(t, one.Reserve(300))
}

// Whatever the other accounts do, each gets its share, and the total stays within the limit.
func TestShareIsGuaranteed(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		const limit = 1000
		b := New(limit)
		accounts := make([]Account, rapid.IntRange(1, 6).Draw(t, "accounts"))
		held, total := make([]int64, len(accounts)), int64(0)
		for i := range accounts {
			accounts[i] = b.Account()
			accounts[i].Open()
		}
		for range 100 {
			i, n := rapid.IntRange(0, len(accounts)-1).Draw(t, "account"), rapid.Int64Range(-limit, limit).Draw(t, "bytes")
			switch a := &accounts[i]; {
			case n < 0:
				n = max(n, -held[i])
				a.Release(-n)
			case !a.Reserve(n):
				require.Greater(t, held[i]+n, a.Share())
				n = 0
			}
			held[i], total = held[i]+n, total+n
			_, used, peak := b.Usage()
			require.Equal(t, total, used)
			require.LessOrEqual(t, peak, int64(limit))
		}
	})
}
