package node

import (
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"holdfast/engine/model"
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
	return advanceIncarnation(folder, uint64(max(now.Unix()-incarnationZero, 1)))
}

// advanceIncarnation stores and returns a number that is at least the given one, and higher than the stored one.
func advanceIncarnation(folder string, number uint64) (uint64, error) {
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

// CheckIncarnation restarts the daemon if a heartbeat shows that its sender knows a higher incarnation of this member, and so ignores
// this one. That happens on a machine that was restored from an image, if its clock is behind or was once ahead.
func (n *Node) CheckIncarnation(m *model.Message) {
	if m.Kind != model.MsgHeartbeat || m.ID <= n.incarnation || n.superseded {
		return
	}
	n.superseded = true
	known := m.ID
	n.Log().Error("the other members ignore this daemon, because an earlier start had a later time; it needs a restart",
		"incarnation", n.incarnation, "known", known)
	if known >= math.MaxInt32 {
		return // the file cannot hold it, so the restarts would never end
	}
	n.store.busy.Go(func() {
		if _, err := advanceIncarnation(n.cfg.State, known); err != nil {
			n.Log().Error("cannot store the daemon's incarnation number", "error", err)
		} else if n.cfg.Restart != nil {
			n.cfg.Restart()
		}
	})
}
