package snapshots

import (
	"errors"
	"slices"
	"time"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/core/node"
)

const (
	// MaxPerVM is how many a VM may have. Those that are kept before a restore, or found after an override, may exceed it.
	MaxPerVM = 32
	// maxDeleted is how many deletions are remembered after all holders have carried them out. They are for a host that got the
	// snapshot, and failed before it could say so.
	maxDeleted = 32
	// maxCatalogueBytes bounds all catalogues together, so that they leave room for the pool's other documents.
	maxCatalogueBytes = pool.MaxDocuments / 4
)

// ErrCatalogueFull is returned if a catalogue may not grow.
var ErrCatalogueFull = errors.New("the pool's log has no room for more snapshots")

// Catalogue is a VM's document.
type Catalogue struct {
	// Past is that of the VM's number. A write can arrive after its VM was forgotten, and must not count for the next one.
	Past      model.Gen  `json:"past,omitempty"`
	Snapshots []Entry    `json:"snapshots,omitempty"` // the oldest first
	Deleted   []Deletion `json:"deleted,omitempty"`
}

// Entry describes a snapshot.
type Entry struct {
	ID      string    `json:"id"`
	Name    string    `json:"name"`
	Note    string    `json:"note,omitempty"`
	Author  string    `json:"author,omitempty"`
	Time    time.Time `json:"time"`
	Expires time.Time `json:"expires,omitzero"`
	Running bool      `json:"running,omitempty"`
	Frozen  bool      `json:"frozen,omitempty"` // as in its manifest; an earlier release drops this
	Bytes   int64     `json:"bytes"`
	// Lost describes the lost sectors in its manifest, if there are any.
	Lost string `json:"lost,omitempty"`
	// Holders are the hosts that have its files. Each adds only itself.
	Holders model.NodeSet `json:"holders"`
	// Damaged are the holders with a bad block. Differing are those with a block that differs on another one, while neither has a
	// checksum for it. An earlier release drops both when it writes the document, and the holders then enter them again.
	Damaged   model.NodeSet `json:"damaged,omitempty"`
	Differing model.NodeSet `json:"differing,omitempty"`
	// Missing says why a home has failed to get it.
	Missing map[model.NodeID]string `json:"missing,omitempty"`
}

// Deletion allows every host to remove the files of a snapshot (R11).
type Deletion struct {
	ID      string        `json:"id"`
	Pending model.NodeSet `json:"pending,omitempty"` // the holders that have yet to do so
}

// CatalogueKey returns that of a VM's catalogue.
func CatalogueKey(vm model.VMID) model.DocumentKey {
	return model.DocumentKey{VM: vm, Number: node.DocumentSnapshots}
}

// ReadCatalogue returns a VM's catalogue, without the hosts that have left the pool.
func ReadCatalogue(n *node.Node, vm model.VMID) (c Catalogue) {
	if past := n.Pool().Past(vm); vm == 0 || !n.Read(CatalogueKey(vm), &c) || c.Past != past {
		return Catalogue{Past: past}
	}
	for i := range c.Snapshots {
		e := &c.Snapshots[i]
		e.Holders &= n.Members().Hosts
		e.Damaged &= e.Holders
		e.Differing &= e.Holders
	}
	for i := range c.Deleted {
		c.Deleted[i].Pending &= n.Members().Hosts
	}
	return c
}

// WriteCatalogue returns the command that replaces a VM's catalogue.
func WriteCatalogue(n *node.Node, vm model.VMID, c Catalogue) (model.Command, error) {
	command := n.Write(CatalogueKey(vm), c)
	growth := len(command.Data) - len(n.Document(CatalogueKey(vm)).Data)
	if len(command.Data) > model.MaxDocument || growth > 0 && catalogueBytes(n)+growth > maxCatalogueBytes {
		return model.Command{}, ErrCatalogueFull
	}
	return command, nil
}

// HasRoom reports whether the log can take another snapshot of a VM. A quarter of each limit is left for what hosts add later.
func HasRoom(n *node.Node, vm model.VMID) bool {
	return len(n.Document(CatalogueKey(vm)).Data) < model.MaxDocument*3/4 && catalogueBytes(n) < maxCatalogueBytes*3/4
}

func catalogueBytes(n *node.Node) (total int) {
	for _, c := range n.VMs() {
		total += len(n.Document(CatalogueKey(c.VM)).Data)
	}
	return total
}

// Find returns the snapshot with an ID or else a name, or nil.
func (c Catalogue) Find(key string) (found *Entry) {
	for i, e := range c.Snapshots {
		if e.ID == key || e.Name == key && found == nil {
			found = &c.Snapshots[i]
		}
	}
	return found
}

// Deletion returns that of a snapshot, or nil.
func (c Catalogue) Deletion(id string) *Deletion {
	if i := slices.IndexFunc(c.Deleted, func(d Deletion) bool { return d.ID == id }); i >= 0 {
		return &c.Deleted[i]
	}
	return nil
}

// Add enters a snapshot that is neither listed nor deleted. If another one has taken its name meanwhile, its ID is appended to that.
func (c *Catalogue) Add(e Entry) {
	if found := c.Find(e.ID); found != nil && found.ID == e.ID || c.Deletion(e.ID) != nil {
		return
	}
	if c.Find(e.Name) != nil {
		e.Name += "-" + e.ID
	}
	c.Snapshots = append(c.Snapshots, e)
	slices.SortStableFunc(c.Snapshots, func(a, b Entry) int { return a.Time.Compare(b.Time) })
}

// Delete replaces a snapshot by its deletion, and reports whether it was listed.
func (c *Catalogue) Delete(id string) bool {
	i := slices.IndexFunc(c.Snapshots, func(e Entry) bool { return e.ID == id })
	if i < 0 {
		return false
	}
	c.Deleted = append(c.Deleted, Deletion{ID: id, Pending: c.Snapshots[i].Holders})
	c.Snapshots = slices.Delete(c.Snapshots, i, i+1)
	old := max(0, len(c.Deleted)-maxDeleted)
	pending := slices.DeleteFunc(c.Deleted[:old], func(d Deletion) bool { return d.Pending.Empty() })
	c.Deleted = append(pending, c.Deleted[old:]...)
	return true
}
