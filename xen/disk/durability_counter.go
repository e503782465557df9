package disk

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"holdfast/engine/model"
	"holdfast/xen/disk/claim"
)

// kept is how often a copy promised that something is durable, as remembered on another device. A copy that shows less lied about that, or somebody
// put an old one back, or its file system is not there.
type kept struct {
	Made    model.Gen `json:"made"`
	Count   uint64    `json:"promises"`
	Samples []sample  `json:"samples,omitempty"`
}

func readDurabilityCounter(path string) (k kept) {
	text, err := os.ReadFile(path)
	if err != nil || json.Unmarshal(text, &k) != nil {
		return kept{}
	}
	return k
}

// durabilityCounter is the file that keeps them.
type durabilityCounter struct {
	path    string // empty: there is none
	files   *claim.Access
	samples samples

	mu    sync.Mutex // held while it is written
	count uint64     // as it is there; 0: not known
}

// promised returns what the copy that was made in a generation has promised.
func (p Place) promised(made model.Gen) kept {
	k := readDurabilityCounter(p.CounterFile)
	if k.Made != made {
		return kept{}
	}
	k.Samples = slices.DeleteFunc(k.Samples, func(s sample) bool { return p.removedAt(s.Sector * Sector) })
	return k
}

// broken reads the file, and reports whether the copy lacks something that it had promised.
func (c *Copy) broken(p Place) bool {
	c.durabilityCounter.path, c.durabilityCounter.files = p.CounterFile, p.devices()
	k := p.promised(c.head.Made)
	broken := k.Count > c.intentLog.State().DurabilityCount || !p.Beside && undone(c.data, k.Samples)
	if c.durabilityCounter.samples.stored = k.Samples; !broken && !p.Beside {
		c.durabilityCounter.samples.durable = slices.Clone(k.Samples)
	}
	return broken
}

// Remember writes down what the copy has promised so far.
func (c *Copy) Remember() error {
	p := &c.durabilityCounter
	if p.path == "" {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	count := c.intentLog.DurabilityCount()
	return p.samples.store(count != p.count, func(samples []sample) error {
		err := writeDurably(p.files, p.path, kept{c.head.Made, count, samples})
		if p.count = 0; err == nil {
			p.count = count
		}
		return err
	})
}

// put writes to the device, and keeps the samples true. Nobody else writes to these sectors meanwhile. readable: the device is not known to fail there.
func (c *Copy) put(sector int64, b []byte, readable bool) error {
	p := &c.durabilityCounter
	if p.samples.withdraw(sector, b) {
		if err := c.storeWithdrawal(); err != nil {
			return err
		}
	}
	var one *sample
	if readable {
		one = p.samples.take(c.data, sector, b)
	}
	_, err := c.data.WriteAt(b, sector*Sector)
	if err == nil {
		p.samples.written(one)
	}
	return err
}

// storeWithdrawal takes withdrawn samples out of the file. A full system disk must not stop the guest, so it removes a file that it cannot write.
func (c *Copy) storeWithdrawal() error {
	if c.Remember() == nil {
		return nil
	}
	p := &c.durabilityCounter
	return errors.Join(p.files.Remove(p.path), p.files.SyncFolder(filepath.Dir(p.path)))
}

// writeDurably replaces a file by what describes something, in JSON.
func writeDurably(files *claim.Access, path string, what any) error {
	text, err := json.Marshal(what)
	if err != nil {
		return err
	}
	return files.WriteFile(path, text)
}
