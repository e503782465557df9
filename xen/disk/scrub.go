package disk

import (
	"encoding/json"
	"os"
	"path/filepath"
	"sync"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/disk/claim"
	"holdfast/xen/disk/intentlog"
)

// scrubFile has a storedScrub, in JSON. If it is lost, work is repeated.
const scrubFile = "scrub"

type storedScrub struct {
	Made          model.Gen `json:"made"`
	Size          int64     `json:"size"`
	Verified      time.Time `json:"verified,omitzero"`
	Unverified    []byte    `json:"unverified"`
	Unchecksummed []byte    `json:"unchecksummed"`
}

// setOrAll decodes one of the sets. It returns all extents if there was no file, or the copy has grown since.
func (s *storedScrub) setOrAll(data []byte, head *intentlog.Head) model.Bitmap {
	set, ok := model.ParseBitmap(data, int(head.Extents))
	if !ok || s.Size != head.Size {
		set = model.NewBitmap(int(head.Extents))
		set.Fill(int(head.Extents))
	}
	return set
}

func (p Place) readScrub() (s storedScrub) {
	if text, err := os.ReadFile(filepath.Join(p.Folder, scrubFile)); err != nil || json.Unmarshal(text, &s) != nil {
		return storedScrub{}
	}
	return s
}

// Verified is Copy.Verified for a closed copy.
func (p Place) Verified() time.Time { return p.readScrub().Verified }

// scrubProgress is how far a copy has been verified, and has got its checksums.
type scrubProgress struct {
	files   *claim.Access
	path    string
	extents int

	mu            sync.Mutex // never held across I/O
	verified      time.Time
	unverified    model.Bitmap // the extents that have not been found intact since then
	unchecksummed model.Bitmap // the extents that may lack checksums
	examined      model.Bitmap // see ExamineBeforeWrites; nil: no extent needs that
	unsaved       bool
}

// load continues where the last user of the copy has stopped. void says that the copy has had other data since.
func (s *scrubProgress) load(p Place, head *intentlog.Head, blind model.Bitmap, void bool) {
	s.files, s.path, s.extents = p.devices(), filepath.Join(p.Folder, scrubFile), int(head.Extents)
	stored := p.readScrub()
	if stored.Size != 0 && (void || stored.Made != head.Made) {
		stored, s.unsaved = storedScrub{}, true
		_ = s.files.Remove(s.path) // or the next save replaces it
	}
	s.verified = stored.Verified
	s.unverified, s.unchecksummed = stored.setOrAll(stored.Unverified, head), stored.setOrAll(stored.Unchecksummed, head)
	s.unchecksummed.Union(blind)
	s.unsaved = s.unsaved || blind.Len() > 0
}

func (s *scrubProgress) noteChecksummed(x uint32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unchecksummed.Clear(x)
	s.unsaved = true
}

func (s *scrubProgress) noteUnchecksummed(x uint32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unchecksummed.Set(x)
	s.unsaved = true
}

func (s *scrubProgress) noteVerified(x uint32) {
	s.noteExamined(x)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unchecksummed.Clear(x)
	s.unverified.Clear(x)
	s.unsaved = true
	if _, left := s.unverified.Next(0); !left {
		s.verified = time.Now()
		s.unverified.Fill(s.extents)
	}
}

// Verified returns when a scrub last finished finding every extent intact, or the zero time. It never waits for a device.
func (c *Copy) Verified() time.Time {
	c.scrub.mu.Lock()
	defer c.scrub.mu.Unlock()
	return c.scrub.verified
}

// FirstUnverified returns the first extent that has not been found intact since then. It never waits for a device.
func (c *Copy) FirstUnverified() uint32 {
	c.scrub.mu.Lock()
	defer c.scrub.mu.Unlock()
	x, _ := c.scrub.unverified.Next(0)
	return x
}

// Unchecksummed returns the extents that may lack checksums, or nil if there are none. It never waits for a device.
func (c *Copy) Unchecksummed() model.Bitmap {
	c.scrub.mu.Lock()
	defer c.scrub.mu.Unlock()
	if _, some := c.scrub.unchecksummed.Next(0); !some {
		return nil
	}
	return c.scrub.unchecksummed.Clone()
}

// SurveyExtent takes an extent out of Unchecksummed if it has all its checksums and digests, or no data. It does not read the extent.
func (c *Copy) SurveyExtent(x uint32) error {
	sector, n := c.extent(x)
	if c.wasInHole(x) && mayBeBlank(c.sums.Sums, int64(sector)*Sector, int64(n)) { // whatever the guest has written since has checksums
		c.scrub.noteChecksummed(x)
		return nil
	}
	complete := !c.isBlind(x)
	known, digests, err := c.sums.readBoth(c.blocksOf(x))
	if err != nil {
		return err
	}
	for i, sum := range known {
		complete = complete && (sum == blankSum || belongsTo(digests[i], sum))
	}
	if complete || c.Unallocated(x) {
		c.scrub.noteChecksummed(x)
	}
	return nil
}

// ScrubUnsaved reports whether SaveScrub has anything to save. It never waits for a device.
func (c *Copy) ScrubUnsaved() bool {
	c.scrub.mu.Lock()
	defer c.scrub.mu.Unlock()
	return c.scrub.unsaved
}

// SaveScrub makes the progress of the scrub durable, with the checksums that it has stored. It must not be called concurrently.
func (c *Copy) SaveScrub() error {
	s := c.scrub
	s.mu.Lock()
	stored := storedScrub{c.head.Made, c.head.Size, s.verified, s.unverified.Bytes(), s.unchecksummed.Bytes()}
	unsaved := s.unsaved
	s.unsaved = false
	s.mu.Unlock()
	if !unsaved {
		return nil
	}
	if err := c.sums.Sync(); err != nil {
		return err
	}
	return writeDurably(s.files, s.path, stored)
}
