package node

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

const (
	// incarnationZero is the Unix time from which incarnations are counted: the beginning of 2026.
	incarnationZero = 1767225600
	// incarnationFile lies beside the journal, and has the newest number.
	incarnationFile = "life"
)

// nextIncarnation returns the number of this run of the daemon, which is higher than that of every earlier one. It is the time in
// seconds, so that it grows even if the disk was restored from a backup. The file covers runs shorter than a second and a clock that
// was set back; after an error those cases may be missed.
func nextIncarnation(folder string, now time.Time) (uint64, error) {
	number := uint64(max(now.Unix()-incarnationZero, 1))
	f, err := os.OpenFile(filepath.Join(folder, incarnationFile), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return number, err
	}
	defer f.Close()
	text, err := io.ReadAll(f)
	if last, e := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 31); e == nil { // else it is new, or torn
		number = max(number, last+1)
	}
	_, e := f.WriteAt(fmt.Appendf(nil, "%010d\n", number), 0)
	return number, errors.Join(err, e, f.Sync())
}
