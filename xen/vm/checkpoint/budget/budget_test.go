package budget

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

func TestSharesFollowOpenAccounts(t *testing.T) {
	b := New(1200)
	one, two := b.Account(), b.Account()
	one.Open()
	require.EqualValues(t, 900, one.Share())
	require.True(t, one.Reserve(1200), "alone it may borrow everything")
	require.False(t, one.Reserve(1))
	one.Release(1200)

	two.Open()
	require.EqualValues(t, 225, one.Share())
	require.False(t, one.Reserve(976), "the other share is not for borrowing")
	require.True(t, one.Reserve(975))
	two.Close()
	require.True(t, one.Reserve(225))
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
			case n%5 == 0:
				a.Need(n)
				n = 0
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

func TestIdleAccountsLendToBusyOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New(1600)
		one, two, idle := b.Account(), b.Account(), b.Account()
		one.Open()
		two.Open()
		idle.Open()
		shares := func() []int64 { return []int64{one.Share(), two.Share(), idle.Share()} }
		idle.Need(10)
		one.Need(100)
		require.Equal(t, []int64{300, 200, 200}, shares(), "a loan follows the need")
		one.Need(300)
		two.Need(200)
		require.Equal(t, []int64{800, 200, 200}, shares(), "a loan is not taken away in the middle of an epoch")

		require.True(t, one.Reserve(800))
		one.Need(800)
		two.Need(200)
		require.Equal(t, []int64{500, 200, 200}, shares(), "memory that is still in use is not lent again")
		one.Release(800)
		two.Need(200)
		require.Equal(t, []int64{500, 500, 200}, shares())

		time.Sleep(4 * needHalfLife)
		one.Need(10)
		two.Need(500)
		require.Equal(t, []int64{200, 800, 200}, shares())
		two.Repay()
		require.Equal(t, []int64{200, 200, 200}, shares())
	})
}
