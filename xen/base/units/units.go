// Package units parses the sizes and durations that operators write in flags, settings and policy files, and prints them. It has no state.
//
// An error says what to write instead. The caller adds the text and where it was given.
package units

import (
	"errors"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"
)

const mebibyte = 1 << 20

var (
	errSize     = errors.New("use a size such as 500M, 20GB or 1.5TiB")
	errMemory   = errors.New("use a size such as 512M or 4GB, or a number of MiB")
	errDuration = errors.New("use a time such as 30s, 1h30m or 7d")

	sizePattern = regexp.MustCompile(`^([0-9]+(?:\.[0-9]+)?) ?([KMGTPkmgtp])(?:[iI]?[bB])?$`)
	daysPattern = regexp.MustCompile(`^([0-9]+(?:\.[0-9]+)?)([dw])([0-9].*)?$`)

	// lowerUnits leaves out M, which may be meant as months.
	lowerUnits = strings.NewReplacer("W", "w", "D", "d", "H", "h", "S", "s")
	hoursIn    = map[string]time.Duration{"d": 24, "w": 7 * 24}
)

// ParseSize returns a positive size in bytes. Its unit is a power of 1024 however it is spelled, as for xl and LVM: G, GB and GiB are
// the same. A fraction of G or a larger unit is rounded down to whole MiB, so that it is valid for any disk.
func ParseSize(text string) (uint64, error) {
	parts := sizePattern.FindStringSubmatch(text)
	if parts == nil {
		return 0, errSize
	}
	number, err := strconv.ParseFloat(parts[1], 64) // exact for every whole number that is in range
	unit := uint64(1024) << (10 * strings.Index("KMGTP", strings.ToUpper(parts[2])))
	bytes := number * float64(unit)
	if unit > mebibyte {
		bytes = math.Floor(bytes/mebibyte) * mebibyte
	}
	if err != nil || bytes < 1 || bytes >= math.MaxInt64 {
		return 0, errSize
	}
	return uint64(bytes), nil
}

// ParseMemory returns a positive amount of memory in MiB, rounded down. It takes a size, or a number of MiB as xl.cfg(5) does.
func ParseMemory(text string) (uint64, error) {
	if IsBareNumber(text) {
		text += "M"
	}
	bytes, err := ParseSize(text)
	if err != nil || bytes < mebibyte {
		return 0, errMemory
	}
	return bytes / mebibyte, nil
}

// IsBareNumber reports whether a text is a whole number without a unit.
func IsBareNumber(text string) bool { return text != "" && strings.Trim(text, "0123456789") == "" }

// ParseDuration is time.ParseDuration, but the text may begin with days of 24 hours or with weeks, as in 7d, 1d12h or 2w. All units
// but m may be capitals.
func ParseDuration(text string) (time.Duration, error) {
	count, unit, rest := "0", "d", lowerUnits.Replace(text)
	if parts := daysPattern.FindStringSubmatch(rest); parts != nil {
		count, unit, rest = parts[1], parts[2], "0s"+parts[3]
	}
	asHours, countErr := time.ParseDuration(count + "h")
	remainder, restErr := time.ParseDuration(rest)
	overflows := asHours > (math.MaxInt64-max(remainder, 0))/hoursIn[unit]
	if countErr != nil || restErr != nil || overflows {
		return 0, errDuration
	}
	return hoursIn[unit]*asHours + remainder, nil
}

// WithoutDays respells a duration for earlier releases, which know only what time.ParseDuration reads. It returns any other text as it is.
func WithoutDays(text string) string {
	d, err := ParseDuration(text)
	_, earlierErr := time.ParseDuration(text)
	if err != nil || earlierErr == nil {
		return text
	}
	return strings.Replace(d.String(), "h0m0s", "h", 1)
}
