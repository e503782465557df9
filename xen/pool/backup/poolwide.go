package backup

import (
	"cmp"
	"maps"
	"slices"

	"holdfast/engine/model"
	"holdfast/xen/core/node"
	"holdfast/xen/disk/repository"
)

// PoolWide has the destinations that administrators have defined for all hosts, by name. The incremental ones have a document of their
// own, so that a release without them finds no such destination, and cannot store an unencrypted backup there.
type PoolWide struct {
	// Folders has those of both formats.
	Folders     map[string]string      `json:"folders"`
	Incremental map[string]Incremental `json:"incremental,omitempty"`
}

// Incremental is a destination for incremental backups: a folder, or else a bucket.
type Incremental struct {
	Folder string `json:"folder,omitempty"`

	Bucket    string `json:"bucket,omitempty"` // its address
	AccessKey string `json:"accessKey,omitempty"`
	Secret    string `json:"secret,omitempty"`
	LockDays  uint32 `json:"lockDays,omitempty"`
}

// RecoveryKeys is the pool's document with the keys of incremental backups. The first one encrypts new backups.
type RecoveryKeys []string

var (
	foldersKey      = model.DocumentKey{Number: node.DocumentDestinations}
	incrementalKey  = model.DocumentKey{Number: node.DocumentIncremental}
	recoveryKeysKey = model.DocumentKey{Number: node.DocumentRecoveryKeys}
)

// ReadPoolWide returns a copy that the caller may change.
func ReadPoolWide(n node.Documents) PoolWide {
	defined := PoolWide{Folders: map[string]string{}, Incremental: map[string]Incremental{}}
	n.Read(foldersKey, &defined)
	n.Read(incrementalKey, &defined.Incremental)
	for name, d := range defined.Incremental {
		defined.Define(name, d.Folder, &d)
	}
	return defined
}

// Define changes a destination. Without a folder and an Incremental, it removes it.
func (p PoolWide) Define(name, folder string, incremental *Incremental) {
	if delete(p.Folders, name); folder != "" {
		p.Folders[name] = folder
	}
	if incremental == nil {
		delete(p.Incremental, name)
		return
	}
	d := *incremental
	d.Folder = folder
	p.Incremental[name] = d
}

// Place returns the folder or the bucket of a destination, or "" if there is none of that name.
func (p PoolWide) Place(name string) string {
	return cmp.Or(p.Folders[name], p.Incremental[name].Bucket)
}

// Names returns those of all destinations, sorted.
func (p PoolWide) Names() []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.AppendSeq(slices.Collect(maps.Keys(p.Folders)), maps.Keys(p.Incremental)))))
}

// WriteFolders returns the command that stores the destinations of tar files.
func (p PoolWide) WriteFolders(n *node.Node) model.Command {
	folders := maps.Clone(p.Folders)
	maps.DeleteFunc(folders, func(name, _ string) bool { return p.Incremental[name].Folder != "" })
	return n.Write(foldersKey, PoolWide{Folders: folders})
}

// WriteIncremental returns the command that stores the others.
func (p PoolWide) WriteIncremental(n *node.Node) model.Command {
	return n.Write(incrementalKey, p.Incremental)
}

// ReadKeys returns the pool's recovery keys.
func ReadKeys(n node.Documents) (keys []repository.Key) {
	var stored RecoveryKeys
	n.Read(recoveryKeysKey, &stored)
	for _, secret := range stored {
		if key, err := repository.ParseKey(secret); err == nil { // WriteKeys stores no other
			keys = append(keys, key)
		}
	}
	return keys
}

// WriteKeys returns the command that stores them.
func WriteKeys(n *node.Node, keys []repository.Key) model.Command {
	var stored RecoveryKeys
	for _, key := range keys {
		stored = append(stored, key.Secret())
	}
	return n.Write(recoveryKeysKey, stored)
}
