package units

import (
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// In these tables, 0 stands for an error.
var (
	sizes = map[string]uint64{
		"352k": 352 << 10, "500M": 500 << 20, "20G": 20 << 30, "20GB": 20 << 30, "20 GiB": 20 << 30, "20gib": 20 << 30, "2t": 2 << 40,
		"1.5G": 1536 << 20, "1.1G": 1126 << 20, "1.5M": 1536 << 10, "9007199254740991K": 1<<63 - 1024,
		"": 0, "G": 0, "20": 0, "20GG": 0, "-1G": 0, "0G": 0, "1,5G": 0, "1e3M": 0, "20Gbit": 0, "0.0001G": 0, "8192P": 0, "99999999T": 0,
	}
	durations = map[string]time.Duration{
		"90s": 90 * time.Second, "-1h": -time.Hour, "7d": 168 * time.Hour, "1.5d": 36 * time.Hour, "1d1h30m": 1530 * time.Minute,
		"7D": 168 * time.Hour, "2w": 336 * time.Hour, "1W12H": 180 * time.Hour, "30S": 30 * time.Second, "1M": 0, "15251w": 0,
		"": 0, "7": 0, "d": 0, "1d5": 0, "1d-1h": 0, "1h1d": 0, "7days": 0, "106752d": 0, "106751d24h": 0,
	}
)

func requireTable[T uint64 | time.Duration](t *testing.T, parse func(string) (T, error), table map[string]T) {
	for text, want := range table {
		got, err := parse(text)
		require.Equal(t, want, got, text)
		require.Equal(t, want == 0, err != nil, text)
	}
}

func TestSpellings(t *testing.T) {
	requireTable(t, ParseSize, sizes)
	requireTable(t, ParseMemory, map[string]uint64{"4096": 4096, "4GB": 4096, "1500K": 1, "": 0, "0": 0, "1.5": 0, "512K": 0})
	requireTable(t, ParseDuration, durations)
}

func FuzzParseSize(f *testing.F) {
	for text := range sizes {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		bytes, err := ParseSize(text)
		if err != nil {
			return
		}
		require.Positive(t, int64(bytes))
		mib, _ := ParseMemory(text)
		require.Equal(t, bytes>>20, mib)
	})
}

func FuzzWholeSizesAreExact(f *testing.F) {
	f.Add(uint64(1<<53-1), uint8(0))
	f.Add(uint64(1<<23), uint8(3))
	f.Fuzz(func(t *testing.T, n uint64, unit uint8) {
		unit %= 5
		shift := 10 * (unit + 1)
		bytes, err := ParseSize(fmt.Sprintf("%d%c", n, "KMGTP"[unit]))
		if n == 0 || n > math.MaxInt64>>shift {
			require.Error(t, err)
		} else {
			require.Equal(t, n<<shift, bytes)
		}
	})
}

// Earlier releases read durations with time.ParseDuration.
func FuzzDurationsMeanTheSameToEarlierReleases(f *testing.F) {
	for text := range durations {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		got, err := ParseDuration(text)
		want, releasedErr := time.ParseDuration(WithoutDays(text))
		require.Equal(t, releasedErr == nil, err == nil)
		require.Equal(t, want, got)
	})
}
