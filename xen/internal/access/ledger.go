package access

import (
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"

	"holdfast/xen/internal/iolock"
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
	writing iolock.Mutex
	entries atomic.Pointer[[]entry] // replaced, never modified
}

type entry struct {
	Nonce     string `json:"nonce,omitempty"`
	Session   string `json:"session"`
	User      string `json:"user,omitempty"`
	Temporary bool   `json:"temporary,omitempty"`
	Ended     bool   `json:"ended,omitempty"`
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
		content.Entries = nil
	}
	l.entries.Store(&content.Entries)
}

// update changes a copy of the entries, and stores it. If the disk fails, the change still holds until the daemon ends.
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
	}
	return nil
}

// admit records a link, unless it was used before or its session has ended.
func (l *ledger) admit(link *ticket, now time.Time) error {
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
		return append(entries, entry{
			Nonce: link.Nonce, Session: link.Session, User: link.User, Temporary: link.UserID == "", LinkEnd: link.End, SessionEnd: link.SessionEnd,
		}), nil
	})
}

func (l *ledger) isOpen(nonce string) bool {
	return slices.ContainsFunc(*l.entries.Load(), func(e entry) bool { return e.Nonce == nonce && !e.Ended })
}

// endSession ends a session, and keeps the hand-off links that it has got from being redeemed.
func (l *ledger) endSession(session string, now time.Time) {
	_ = l.update(now, func(entries []entry) ([]entry, error) {
		for i := range entries {
			entries[i].Ended = entries[i].Ended || entries[i].Session == session
		}
		return append(entries, entry{Session: session, Ended: true, LinkEnd: now.Add(2 * handOffTime).Unix()}), nil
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
