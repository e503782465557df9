package sums

import (
	"container/list"
	"sync"

	"golang.org/x/sys/unix"

	"holdfast/xen/disk/device"
)

const (
	// most is how many pages one table keeps in memory: those of 8 GiB. It also bounds what a Sync has to write.
	most = 2048
	// sequentialPages is the same for a table that is used from its beginning to its end.
	sequentialPages = 16

	// memoryShare is the part of dom0's memory that a host's tables get.
	memoryShare = 32
	// maxBudget is the share of the largest dom0 that the installer makes. One that balloons starts with all of the machine's memory.
	maxBudget = 256 << 20
)

// HostBudget returns how many bytes the tables of all copies on this host may keep in memory.
func HostBudget() int64 {
	var info unix.Sysinfo_t
	_ = unix.Sysinfo(&info) // it fails only for a bad pointer
	return min(int64(info.Totalram)*int64(info.Unit)/memoryShare, maxBudget)
}

// Cache is the memory that some tables share. A table that needs a page takes the least recently used one that is unchanged, from any
// table. It writes only its own pages, so that a disk which hangs or fails affects no other VM.
//
// No table ever waits for the cache. If all other pages are changed or in use, it exceeds the budget by those that it is using.
type Cache struct {
	limit int // pages

	mu      sync.Mutex // also guards the pages of its tables; never held across I/O, or while waiting for a page
	pages   int
	clean   list.List // the loaded pages that the devices have too, the least recently used first
	writers int       // tables that have changed pages
}

// NewCache returns a cache with a budget in bytes.
func NewCache(budget int64) *Cache { return &Cache{limit: int(budget / pageSize)} }

// Open returns the sums on a device. They keep their part of the cache until they are closed.
func (c *Cache) Open(d device.Device) *Sums {
	return &Sums{d: d, cache: c, pages: map[int64]*page{}}
}

// New returns the sums on a device, with a cache of their own.
func New(d device.Device) *Sums { return NewCache(most * pageSize).Open(d) }

// NewSequential is New with a small cache, for a caller who goes through a disk once.
func NewSequential(d device.Device) *Sums { return NewCache(sequentialPages * pageSize).Open(d) }

// Budget returns how many bytes the table's cache may have.
func (s *Sums) Budget() int64 { return int64(s.cache.limit) * pageSize }

// Used returns how many bytes of sums are in memory.
func (c *Cache) Used() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return int64(c.pages) * pageSize
}

// victim makes room for a page of a table. If that takes a write, it returns one of the table's pages with the caller as its user.
func (c *Cache) victim(s *Sums) *page {
	c.mu.Lock()
	defer c.mu.Unlock()
	for len(s.pages) > most || c.pages > c.limit {
		var p *page
		// Changed pages cannot be taken by other tables, so the writers leave half of the cache to unchanged ones.
		overShare := s.changed > 0 && s.changed > c.limit/(2*c.writers)
		if len(s.pages) <= most && !overShare {
			p = firstUnused(&c.clean)
		}
		if p == nil {
			p = firstUnused(&s.loaded)
		}
		if p == nil {
			return nil
		}
		if p.changed {
			p.users++
			return p
		}
		c.remove(p)
	}
	return nil
}

func firstUnused(pages *list.List) *page {
	for e := pages.Front(); e != nil; e = e.Next() {
		if p := e.Value.(*page); p.users == 0 {
			return p
		}
	}
	return nil
}

// touch makes a loaded page the most recently used one. The caller holds c.mu and the page's lock.
func (c *Cache) touch(p *page) {
	c.setChanged(p, p.dirty)
	p.inLoaded = toBack(&p.table.loaded, p.inLoaded, p)
	if !p.changed {
		p.inClean = toBack(&c.clean, p.inClean, p)
	} else if p.inClean != nil {
		c.clean.Remove(p.inClean)
		p.inClean = nil
	}
}

// toBack puts a page at the end of a list, and returns its element. e is nil if it is not in the list yet.
func toBack(pages *list.List, e *list.Element, p *page) *list.Element {
	if e == nil {
		return pages.PushBack(p)
	}
	pages.MoveToBack(e)
	return e
}

// setChanged keeps the counts of changed pages and of writers. The caller holds c.mu.
func (c *Cache) setChanged(p *page, changed bool) {
	if p.changed == changed {
		return
	}
	s := p.table
	c.writers -= min(s.changed, 1)
	if p.changed = changed; changed {
		s.changed++
	} else {
		s.changed--
	}
	c.writers += min(s.changed, 1)
}

// unload drops the sums of a locked page that is unchanged.
func (c *Cache) unload(p *page) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.unlist(p)
	p.sums = nil
}

// remove takes a page that nobody uses out of memory. The caller holds c.mu.
func (c *Cache) remove(p *page) {
	c.unlist(p)
	delete(p.table.pages, p.number)
	c.pages--
}

func (c *Cache) unlist(p *page) {
	c.setChanged(p, false)
	if p.inLoaded != nil {
		p.table.loaded.Remove(p.inLoaded)
	}
	if p.inClean != nil {
		c.clean.Remove(p.inClean)
	}
	p.inLoaded, p.inClean = nil, nil
}
