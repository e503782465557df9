package access

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"

	"holdfast/engine/model"
	"holdfast/xen/base/iolock"
	"holdfast/xen/member"
)

// ledgerFile is in the member's folder. It has no secrets: a cookie also needs its signature.
const ledgerFile = "sessions.json"

// maxSessions is how many sessions one user can have at one member. A further one ends the oldest.
const maxSessions = 100

// ledger records the links that this member has redeemed. That makes a link work only once, and lets a session end before its cookie
// does. A cookie without an entry is refused, so losing the file only logs people out.
type ledger struct {
	path    string
	log     *slog.Logger
	begun   time.Time // when it was opened, if there was no usable file
	writing iolock.Mutex
	entries atomic.Pointer[[]entry] // replaced, never modified
}

type entry struct {
	Nonce     string `json:"nonce,omitempty"`
	Session   string `json:"session"`
	User      string `json:"user,omitempty"`
	Temporary bool   `json:"temporary,omitempty"`
	Ended     bool   `json:"ended,omitempty"`
	// Untold are the members that have yet to confirm a log-out, whose entry has no Nonce.
	Untold model.NodeSet `json:"untold,omitempty"`
	// The entry is needed until both times have passed. They are Unix seconds.
	LinkEnd    int64 `json:"linkEnd"`
	SessionEnd int64 `json:"sessionEnd,omitempty"`
}

type ledgerContent struct {
	Format  int     `json:"format"`
	Entries []entry `json:"entries"`
}

func (l *ledger) open(folder string, log *slog.Logger) {
	l.path, l.log = filepath.Join(folder, ledgerFile), log
	var content ledgerContent
	text, err := os.ReadFile(l.path)
	if err == nil {
		err = json.Unmarshal(text, &content)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		log.Warn("cannot read the console's sessions, so everybody has to log in again", "error", err)
	}
	if err != nil || content.Format > format {
		content.Entries, l.begun = nil, time.Now()
	}
	l.entries.Store(&content.Entries)
}

// update changes a copy of the entries, and stores it. If the disk fails, it returns an error, and the change holds until the daemon ends.
func (l *ledger) update(now time.Time, change func([]entry) ([]entry, error)) error {
	l.writing.Lock()
	defer l.writing.Unlock()
	old := *l.entries.Load()
	entries, err := change(slices.DeleteFunc(slices.Clone(old), func(e entry) bool { return now.Unix() >= max(e.LinkEnd, e.SessionEnd) }))
	if err != nil || slices.Equal(entries, old) {
		return err
	}
	l.entries.Store(&entries)
	text, err := json.Marshal(ledgerContent{format, entries})
	if err == nil {
		err = member.ReplaceFile(l.path, text, 0o600)
	}
	if err != nil {
		l.log.Warn("cannot store the console's sessions", "error", err)
		return fmt.Errorf("cannot store the session: %w", err)
	}
	return nil
}

// admit records a link, unless it was used before or its session has ended. allow has the last word, and may be nil.
func (l *ledger) admit(link *ticket, now time.Time, allow func() error) error {
	return l.update(now, func(entries []entry) ([]entry, error) {
		count := 0
		for _, e := range entries {
			if e.Nonce == link.Nonce || e.Ended && e.Session == link.Session {
				return nil, errLink
			}
			if e.User == link.User {
				count++
			}
		}
		if count >= maxSessions {
			oldest := slices.IndexFunc(entries, func(e entry) bool { return e.User == link.User && now.Unix() >= e.LinkEnd })
			if oldest < 0 {
				return nil, fail(connect.CodeResourceExhausted, "%s has logged in too often. Try again in a few minutes.", link.User)
			}
			entries = slices.Delete(entries, oldest, oldest+1)
		}
		if allow != nil {
			if err := allow(); err != nil {
				return nil, err
			}
		}
		return append(entries, entry{
			Nonce: link.Nonce, Session: link.Session, User: link.User, Temporary: link.UserID == "", LinkEnd: link.End, SessionEnd: link.SessionEnd,
		}), nil
	})
}

func (l *ledger) isOpen(nonce string) bool {
	return slices.ContainsFunc(*l.entries.Load(), func(e entry) bool { return e.Nonce == nonce && !e.Ended })
}

// makerHasLeft reports whether a session that a ticket depends on has been logged out.
func (l *ledger) makerHasLeft(t *ticket) bool {
	return slices.ContainsFunc(t.Makers, func(by maker) bool {
		return by.Session != "" && slices.ContainsFunc(*l.entries.Load(), func(e entry) bool { return e.Ended && e.Session == by.Session })
	})
}

// mayHaveForgotten reports whether a link is so old that its use could be in a file that was lost.
func (l *ledger) mayHaveForgotten(link *ticket, now time.Time) bool {
	return !l.begun.IsZero() && now.Sub(time.Unix(link.Issued+1, 0)) > time.Since(l.begun)
}

// loggedOut names a session that has ended early. Its time is relative, because the members' clocks may differ.
type loggedOut struct {
	Session string `json:"session"`
	Seconds int64  `json:"seconds"` // for which its cookies and links would still be valid
}

// endSessions ends sessions, keeps their hand-off links from being redeemed, and notes that some members have yet to be told.
func (l *ledger) endSessions(sessions []loggedOut, untold model.NodeSet, now time.Time) {
	_ = l.update(now, func(entries []entry) ([]entry, error) {
		for _, s := range sessions {
			known := false
			for i, e := range entries {
				if e.Session == s.Session {
					entries[i].Ended, known = true, known || e.Nonce == ""
				}
			}
			if !known {
				entries = append(entries, entry{Session: s.Session, Ended: true, SessionEnd: now.Unix() + s.Seconds, Untold: untold})
			}
		}
		return entries, nil
	})
}

// maxLogOuts is how many are sent in one call.
const maxLogOuts = 100

// untold returns log-outs that a member has not confirmed.
func (l *ledger) untold(id model.NodeID, now time.Time) (sessions []loggedOut) {
	for _, e := range *l.entries.Load() {
		if left := e.SessionEnd - now.Unix(); e.Untold.Has(id) && left > 0 && len(sessions) < maxLogOuts {
			sessions = append(sessions, loggedOut{e.Session, left})
		}
	}
	return sessions
}

func (l *ledger) told(id model.NodeID, sessions []loggedOut, now time.Time) {
	_ = l.update(now, func(entries []entry) ([]entry, error) {
		for i, e := range entries {
			if slices.ContainsFunc(sessions, func(s loggedOut) bool { return s.Session == e.Session }) {
				entries[i].Untold = e.Untold.Without(id)
			}
		}
		return entries, nil
	})
}

// endTemporary ends the sessions of a temporary viewer, and reports whether there were any.
func (l *ledger) endTemporary(name string, now time.Time) (found bool) {
	_ = l.update(now, func(entries []entry) ([]entry, error) {
		for i, e := range entries {
			if e.Temporary && !e.Ended && e.User == name {
				entries[i].Ended, found = true, true
			}
		}
		return entries, nil
	})
	return found
}

// endAll ends every session.
func (l *ledger) endAll(now time.Time) {
	_ = l.update(now, func(entries []entry) ([]entry, error) {
		for i := range entries {
			entries[i].Ended = true
		}
		return entries, nil
	})
}

func (l *ledger) temporary(now time.Time) (names []string) {
	for _, e := range *l.entries.Load() {
		if e.Temporary && !e.Ended && now.Unix() < e.SessionEnd && !slices.Contains(names, e.User) {
			names = append(names, e.User)
		}
	}
	return names
}
