package claim

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"

	"holdfast/xen/base/atomicfile"
	"holdfast/xen/base/iolock"
	"holdfast/xen/disk/device"
)

const (
	// File is the name of the table in the state folder.
	File   = "claims.json"
	format = 1
	// maxInactive is how many reservations and hand-backs are remembered.
	maxInactive = 256
)

// contents is what File has. A value is never changed once it is published.
type contents struct {
	Format int `json:"format"`
	// Member is the fingerprint of the member's key. The claims of an earlier membership are void.
	Member   string     `json:"member"`
	Claims   []Claim    `json:"claims"`
	SetAside []SetAside `json:"setAside,omitempty"`
}

// Table has the claims of one host. A change takes effect even if it cannot be stored, because a full system disk must not keep a
// guest from its disks. Whoever needs it to be durable calls Save.
type Table struct {
	path        string
	opener      device.Opener
	finder      Finder
	incarnation string // random; see Identify
	unusable    error  // why nothing may be written, or nil

	reserved func(folder string) int64 // see KeepFree; may be nil

	current atomic.Pointer[contents]

	mu     iolock.Mutex // held during a change
	stored []byte       // what the file has
	dirty  bool

	sharedWrite iolock.Mutex // see Access.WriteSharedFile
}

// Load reads the table in a state folder. A nil opener stands for the kernel's devices.
//
// The table can also be used after an error. One that is damaged is empty, so that the devices are recognized by their checksums as
// after an upgrade. One that cannot be read, or that a later release wrote, authorizes nothing.
func Load(state, member string, opener device.Opener) (*Table, error) {
	t := &Table{path: filepath.Join(state, File), opener: cmp.Or(opener, device.System), finder: system, incarnation: rand.Text()}
	if finder, is := opener.(Finder); is {
		t.finder = finder
	}
	empty := &contents{Format: format, Member: member}
	t.current.Store(empty)
	t.stored = empty.encode()

	text, err := os.ReadFile(t.path)
	if errors.Is(err, fs.ErrNotExist) {
		return t, nil
	}
	if err != nil {
		t.unusable = fmt.Errorf("%w. Repair that, and restart the daemon", err)
		return t, t.unusable
	}
	var found contents
	err = json.Unmarshal(text, &found)
	switch {
	case found.Format > format:
		t.unusable = fmt.Errorf("%s was written by a later release. Upgrade this host", t.path)
		return t, t.unusable
	case err != nil:
		return t, fmt.Errorf("%s is damaged: %w", t.path, err)
	case found.Member == member:
		t.current.Store(&found)
		t.stored = text
	}
	return t, nil
}

func (c *contents) encode() []byte {
	text, _ := json.Marshal(c) // it has only strings and numbers
	return append(text, '\n')
}

// All returns the claims, which the caller must not change. It does no I/O.
func (t *Table) All() []Claim { return t.current.Load().Claims }

// Find returns the first claim that matches. It does no I/O.
func (t *Table) Find(matches func(Claim) bool) (Claim, bool) {
	for _, c := range t.All() {
		if matches(c) {
			return c, true
		}
	}
	return Claim{}, false
}

// Get returns the claim with a key. It does no I/O.
func (t *Table) Get(key Key) (Claim, bool) {
	return t.Find(func(c Claim) bool { return c.Key == key })
}

// Holder returns the exclusive claim on what is at a path, on one of its partitions, or on the disk that it is a partition of.
func (t *Table) Holder(path string) (Claim, bool) {
	identity, _ := t.Identify(path) // without one, only a file that is about to be created matches
	return t.Find(func(c Claim) bool {
		return c.Exclusive() && (c.covers(path, identity) || overlap(c.Identity, identity))
	})
}

// Put stores claims in place of those with their keys. They allow no write yet. It fails, and changes nothing, if another claim holds
// one of the devices.
func (t *Table) Put(claims ...Claim) error { return t.put(claims, false) }

// Admit is Put for claims with which the control log agrees. They allow writes until they are changed.
func (t *Table) Admit(claims ...Claim) error { return t.put(claims, true) }

func (t *Table) put(claims []Claim, admitted bool) (err error) {
	t.change(func(next *contents) {
		all := slices.Clone(next.Claims)
		for _, c := range claims {
			c.admitted = admitted
			if i := slices.IndexFunc(all, func(other Claim) bool { return other.Key == c.Key }); i >= 0 {
				all[i] = c
			} else {
				all = append(all, c)
			}
		}
		for _, c := range claims {
			for _, other := range all {
				if overlap(c.Identity, other.Identity) && other.Exclusive() && other.Key != c.Key {
					err = heldBy(c.Path, other)
					return
				}
			}
		}
		next.Claims = all
	})
	return err
}

// HandBack ends the claims that match.
func (t *Table) HandBack(matches func(Claim) bool) {
	t.change(func(next *contents) {
		var others, ended []Claim
		for _, c := range next.Claims {
			if c.State == HandedBack || !matches(c) {
				others = append(others, c)
				continue
			}
			ended = append(ended, Claim{Key: c.Key, State: HandedBack, Path: c.Path, Identity: c.Identity})
		}
		next.Claims = append(others, ended...) // the oldest are dropped first
	})
}

// update changes the claim with a key, if there is one.
func (t *Table) update(key Key, change func(*Claim)) {
	t.change(func(next *contents) {
		if i := slices.IndexFunc(next.Claims, func(c Claim) bool { return c.Key == key }); i >= 0 {
			change(&next.Claims[i])
		}
	})
}

// SetAside returns the copies that NoteSetAside has recorded. It does no I/O.
func (t *Table) SetAside() []SetAside { return t.current.Load().SetAside }

// NoteSetAside records a copy at which an operator has to look.
func (t *Table) NoteSetAside(s SetAside) {
	t.change(func(next *contents) {
		if !slices.Contains(next.SetAside, s) {
			next.SetAside = append(next.SetAside, s)
		}
	})
}

// ForgetSetAside undoes NoteSetAside.
func (t *Table) ForgetSetAside(s SetAside) {
	t.change(func(next *contents) {
		next.SetAside = slices.DeleteFunc(next.SetAside, func(other SetAside) bool { return other == s })
	})
}

// change publishes what f makes of a copy of the contents, and tries to store that.
func (t *Table) change(f func(*contents)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	next := *t.current.Load()
	next.Claims, next.SetAside = slices.Clone(next.Claims), slices.Clone(next.SetAside)
	f(&next)
	inactive := 0
	for i := len(next.Claims) - 1; i >= 0; i-- {
		if next.Claims[i].Exclusive() {
			continue
		}
		inactive++
		if inactive > maxInactive {
			next.Claims = slices.Delete(next.Claims, i, i+1)
		}
	}
	t.current.Store(&next)
	t.dirty = true
	_ = t.save() // Save tries again, and reports a failure
}

// Save returns nil if all changes are durable.
func (t *Table) Save() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.save()
}

func (t *Table) save() error {
	if t.unusable != nil || !t.dirty {
		return t.unusable
	}
	text := t.current.Load().encode()
	if !bytes.Equal(text, t.stored) {
		t.stored = nil // a failure may leave either
		if err := atomicfile.Write(t.path, text); err != nil {
			return fmt.Errorf("store the claims on devices: %w", err)
		}
	}
	t.stored, t.dirty = text, false
	return nil
}
