package repository

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// Store holds objects under names with slashes. Its methods may be called concurrently.
type Store interface {
	// Put stores an object durably. A new one appears in one step. If lockUntil is not zero, nobody can destroy it before then.
	Put(ctx context.Context, name string, data []byte, lockUntil time.Time) error
	// Add is Put, but may leave an object of that name as it is, and return an error that wraps fs.ErrExist.
	Add(ctx context.Context, name string, data []byte, lockUntil time.Time) error
	// Get calls use with the content of an object, and then with that of its other versions for as long as use returns ErrDamaged.
	// The error wraps fs.ErrNotExist if there is no such object.
	Get(ctx context.Context, name string, use func(data []byte) error) error
	// List calls visit with the name of each object below a folder, which need not exist.
	List(ctx context.Context, folder string, visit func(name string)) error
	// Lock extends the lock of an object.
	Lock(ctx context.Context, name string, until time.Time) error
	// Remove deletes an object, if it is there. One that is locked stays, which is no error.
	Remove(ctx context.Context, name string) error
}

// Repository is the backups in a Store.
type Repository struct {
	Store Store
	// Keys open backups. The first one encrypts new ones.
	Keys []Key
	// Lock is for how long each new backup is locked at least; 0: it is not.
	Lock time.Duration

	once   sync.Once
	coders coders
}

var (
	// ErrDamaged is wrapped if an object is not what was stored.
	ErrDamaged = errors.New("it is damaged")
	// ErrNoKey is returned for a backup that none of the keys opens.
	ErrNoKey = errors.New("the backup needs another recovery key")
)

const (
	indexFolder = "holdfast/backups"
	timeLayout  = "20060102T150405.000Z"
	mib         = 1 << 20
)

// Series names the backups of one VM. The ID consists of lower-case letters and digits, and tells it from any other VM of that name.
type Series struct{ VM, ID string }

// Entry is what the name of an index says of a backup, so that a list needs neither a key nor a read.
type Entry struct {
	Series
	Time       time.Time
	Generation uint32
	// Manual says that an operator has asked for it, and no schedule.
	Manual bool
	// Bytes is how much of its disks is not zeros, in whole MiB.
	Bytes int64
}

// Name returns the one by which operators know the backup. It has every field, so that no other index can take it.
func (e Entry) Name() string {
	name := fmt.Sprintf("%s-%s-%dM-%s-%d", url.PathEscape(e.VM), e.Time.UTC().Format(timeLayout), e.Bytes/mib, e.ID, e.Generation)
	if e.Manual {
		name += "-manual"
	}
	return name
}

func (e Entry) path() string {
	return indexFolder + "/" + e.Name() + ".index"
}

const namePattern = `(.+)-(\d{8}T\d{6}\.\d{3}Z)-(\d+)M-([a-z0-9]+)-(\d+)(-manual)?`

var (
	wholeName = regexp.MustCompile(`^` + namePattern + `$`)
	indexPath = regexp.MustCompile(`^` + indexFolder + `/` + namePattern + `\.index$`)
)

// IsName reports whether some text is like the Name of a backup.
func IsName(text string) bool { return wholeName.MatchString(text) }

// parseEntry is the reverse of Entry.path.
func parseEntry(name string) (e Entry, ok bool) {
	part := indexPath.FindStringSubmatch(name)
	if part == nil {
		return e, false
	}
	// What does not parse gives another path.
	e.VM, _ = url.PathUnescape(part[1])
	e.Time, _ = time.Parse(timeLayout, part[2])
	generation, _ := strconv.ParseUint(part[5], 10, 31)
	size, _ := strconv.ParseInt(part[3], 10, 40)
	e.ID, e.Generation, e.Manual, e.Bytes = part[4], uint32(generation), part[6] != "", size*mib
	return e, e.path() == name
}

// abandonedPath names the empty object that ends a generation without a backup.
func (s Series) abandonedPath(generation uint32) string {
	return fmt.Sprintf("%s/%s-%d.abandoned", indexFolder, s.ID, generation)
}

// sweptPath names the empty object that keeps a generation from being used again if its index is deleted.
func (s Series) sweptPath(generation uint32) string {
	return fmt.Sprintf("%s/%s-%d.swept", indexFolder, s.ID, generation)
}

// listing is what the folder of indexes has of a series.
type listing struct {
	backups          []Entry // in the order of their generations
	abandoned, swept []uint32
	// renamed is an index, of whichever series, that has lost its name.
	renamed string
}

// List returns all backups, whichever pool has made them.
func (r *Repository) List(ctx context.Context) ([]Entry, error) {
	l, err := r.listSeries(ctx, Series{})
	return l.backups, err
}

// listSeries has the backups of all series for the zero Series.
func (r *Repository) listSeries(ctx context.Context, s Series) (l listing, err error) {
	err = r.Store.List(ctx, indexFolder, func(name string) {
		e, isIndex := parseEntry(name)
		generation, _ := strconv.ParseUint(strings.TrimSuffix(name[strings.LastIndex(name, "-")+1:], path.Ext(name)), 10, 31)
		switch {
		case isIndex && (s.ID == "" || e.ID == s.ID):
			l.backups = append(l.backups, e)
		case name == s.abandonedPath(uint32(generation)):
			l.abandoned = append(l.abandoned, uint32(generation))
		case name == s.sweptPath(uint32(generation)):
			l.swept = append(l.swept, uint32(generation))
		case !isIndex && strings.Contains(name, ".index") && !strings.Contains(name, "/."): // file servers add hidden files
			l.renamed = name
		}
	})
	slices.SortFunc(l.backups, func(a, b Entry) int { return cmp.Or(cmp.Compare(a.Generation, b.Generation), a.Time.Compare(b.Time)) })
	return l, err
}

func (l listing) newestGeneration() (newest uint32) {
	if len(l.backups) > 0 {
		newest = l.backups[len(l.backups)-1].Generation
	}
	return slices.Max(slices.Concat([]uint32{newest}, l.abandoned, l.swept))
}

// isAbandoned reports whether a generation or a later one is.
func (l listing) isAbandoned(generation uint32) bool {
	return slices.ContainsFunc(l.abandoned, func(other uint32) bool { return other >= generation })
}

// parent returns the newest backup. If it shares its generation, it may have been overtaken without being able to withdraw, and then
// its pieces may be about to be deleted.
func (l listing) parent() (newest Entry, found bool) {
	last := len(l.backups) - 1
	if last < 0 {
		return newest, false
	}
	newest = l.backups[last]
	shared := last > 0 && l.backups[last-1].Generation == newest.Generation || slices.Contains(l.abandoned, newest.Generation)
	return newest, !shared
}
