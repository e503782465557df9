package discs

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/core/node"
	"holdfast/xen/vm/guestconfig"
)

const (
	// maxBytes is more than a double-layer Blu-ray disc holds.
	maxBytes = 64 << 30

	// These keep the catalogue within model.MaxDocument.
	maxImages    = 64
	maxNameBytes = 128
	maxDeleted   = 256

	// commitTimeout is how long a change of the catalogue waits for the pool.
	commitTimeout = 30 * time.Second
)

var (
	catalogueKey = model.DocumentKey{Number: node.DocumentDiscs}

	validID   = regexp.MustCompile(`^[0-9a-f]{16}$`)
	validName = regexp.MustCompile(`^[\pL\pN][\pL\pM\pN ._()+~-]*\.(?i:iso)$`)
)

// catalogue is the pool's document.
type catalogue struct {
	Images []image `json:"images"`
	// Deleted has the IDs of the latest images that were deleted. A host deletes no others: it may have those of an earlier pool.
	Deleted []string `json:"deleted,omitempty"`
}

type image struct {
	ID    string `json:"id"` // random, so that a host that was away never takes an earlier image of the name for this one
	Name  string `json:"name"`
	Bytes int64  `json:"bytes"`
	// CRC32 is the client's checksum. Browsers cannot compute SHA-256 without holding the whole file in memory.
	CRC32    uint32       `json:"crc32"`
	SHA256   string       `json:"sha256,omitempty"` // empty during the upload
	Receiver model.NodeID `json:"receiver"`         // the host that takes the upload
	Attempt  int          `json:"attempt"`          // counts the starts of the upload, each of which postpones its expiry
}

func (i image) uploading() bool { return i.SHA256 == "" }

func (i image) path() string { return guestconfig.PoolDiscs + i.ID + "/" + i.Name }

// checkPath returns an error unless the image's ID and name are safe in a path, and in a guest's configuration.
func (i image) checkPath() error {
	if !validID.MatchString(i.ID) || !validName.MatchString(i.Name) || len(i.Name) > maxNameBytes {
		return fmt.Errorf("%.140q is not a valid name: use up to %d letters, digits, spaces and ._()+~-, "+
			"begin with a letter or digit, and end in .iso", i.Name, maxNameBytes)
	}
	return nil
}

// users returns the names of the VMs that have the image in their configuration, or in a pending one. It is for the loop.
func (i image) users(n *node.Node) (names []string) {
	for _, c := range n.VMs() {
		definition := n.Document(model.DocumentKey{VM: c.VM, Number: node.DocumentDefinition})
		pending, isPending := n.PendingConfig(c.VM)
		if strings.Contains(definition.Data, i.ID) || isPending && strings.Contains(pending.Config, i.ID) {
			names = append(names, n.VMName(c.VM))
		}
	}
	return names
}

func readCatalogue(documents node.Documents) *catalogue {
	c := &catalogue{}
	documents.Read(catalogueKey, c)
	c.Images = slices.DeleteFunc(c.Images, func(i image) bool { return i.checkPath() != nil })
	return c
}

// find returns the image with an ID or a name, or nil.
func (c *catalogue) find(key string) *image {
	if at := slices.IndexFunc(c.Images, func(i image) bool { return i.ID == key || i.Name == key }); at >= 0 {
		return &c.Images[at]
	}
	return nil
}

func (c *catalogue) remove(id string) {
	c.Images = slices.DeleteFunc(c.Images, func(i image) bool { return i.ID == id })
	c.Deleted = append(c.Deleted, id)
	c.Deleted = c.Deleted[max(0, len(c.Deleted)-maxDeleted):]
}

// update commits a change of the catalogue. change runs in the loop, and again after a conflict.
func (l *Library) update(ctx context.Context, change func(*catalogue) error) error {
	ctx, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	return l.node.Rewrite(ctx, func() (model.Command, error) {
		c := readCatalogue(l.node)
		if err := change(c); err != nil {
			return model.Command{}, err
		}
		return l.node.Write(catalogueKey, c), l.requireQuorum()
	})
}

// requireQuorum is for the loop.
func (l *Library) requireQuorum() error {
	if !l.node.Decides() {
		return fmt.Errorf("%s has no quorum", l.node.SelfName())
	}
	return nil
}
