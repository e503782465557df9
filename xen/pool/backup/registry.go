package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"holdfast/engine/model"
	"holdfast/xen/core/node"
	"holdfast/xen/disk/space"
	"holdfast/xen/member"
	"holdfast/xen/pool/cluster"
)

// HowToAdd is the advice for a destination that does not exist, without a full stop.
const HowToAdd = "To add one, choose Add destination under Backups in the console, or run holdfast destination add"

var errUndefined = errors.New("neither the pool nor its " + node.ConfigFile + " defines that destination. " + HowToAdd)

// PoolWide is the pool's document with the destinations that administrators have defined for all hosts.
type PoolWide struct {
	Folders map[string]string `json:"folders"` // by name
}

// PoolWideKey is the key of that document.
var PoolWideKey = model.DocumentKey{Number: node.DocumentDestinations}

// ReadPoolWide returns a copy of the document that the caller may change.
func ReadPoolWide(n node.Documents) PoolWide {
	defined := PoolWide{Folders: map[string]string{}}
	n.Read(PoolWideKey, &defined)
	return defined
}

// Registry knows what the names of destinations mean on this host, and what their folders hold. Its methods are not for the loop.
type Registry struct {
	node    *node.Node
	cluster *cluster.Cluster
	space   *space.Ledger
	own     member.Destinations
	roots   []string
	scans   sync.Map // a *scanner for each path
}

// NewRegistry returns a Registry, and registers it with the cluster. own and roots come from the host's configuration file.
func NewRegistry(n *node.Node, c *cluster.Cluster, ledger *space.Ledger, own member.Destinations, roots []string) *Registry {
	r := &Registry{node: n, cluster: c, space: ledger, own: own, roots: roots}
	cluster.Handle(c, methodDestinations, r.answerNames)
	cluster.Handle(c, methodSurvey, r.answerSurvey)
	cluster.Handle(c, methodCreateFolder, r.answerCreateFolder)
	return r
}

// definition is a destination as this host has it.
type definition struct {
	member.Destination
	root string // the allowed path that a pool-wide folder has to stay in; empty: root has defined the destination
}

// resolve returns what a name means. It touches no file, so its error reveals nothing about a path that is not allowed.
func (r *Registry) resolve(name string, defined PoolWide) (definition, error) {
	if d, found := r.own[name]; found {
		return definition{Destination: d}, nil
	}
	path, found := defined.Folders[name]
	if !found {
		return definition{}, errUndefined
	}
	d := definition{Destination: member.Destination{Folder: filepath.Clean(path)}}
	for _, root := range r.roots {
		if root = filepath.Clean(root); (d.Folder == root || isBelow(d.Folder, root)) && len(root) > len(d.root) {
			d.root = root
		}
	}
	if d.root == "" {
		return definition{}, fmt.Errorf("%s is not allowed. Add it to backup-roots in %s, and restart the daemon", d.Folder, node.ConfigFile)
	}
	return d, nil
}

// find is resolve with the pool's present definitions.
func (r *Registry) find(name string) (definition, error) {
	s, err := r.node.Snapshot()
	if err != nil {
		return definition{}, err
	}
	return r.resolve(name, ReadPoolWide(s))
}

// names returns those of all destinations, sorted.
func (r *Registry) names(defined PoolWide) []string {
	names := slices.AppendSeq(slices.Collect(maps.Keys(r.own)), maps.Keys(defined.Folders))
	slices.Sort(names)
	return slices.Compact(names)
}

// answerNames is the other side of Destinations.
func (r *Registry) answerNames(context.Context, model.NodeID, *struct{}) (*[]string, error) {
	s, err := r.node.Snapshot()
	if err != nil {
		return nil, err
	}
	defined := ReadPoolWide(s)
	return new(slices.DeleteFunc(r.names(defined), func(name string) bool {
		_, err := r.resolve(name, defined)
		return err != nil
	})), nil
}

// checkMounted is that of the folder, and also keeps a pool-wide one off the system disk.
func (d definition) checkMounted(host string, known []Mount) (Mount, error) {
	mount, err := folder(d.Folder).checkMounted(host, known)
	if err != nil || d.root == "" || mount.Point != "/" {
		return mount, err
	}
	marker := filepath.Join(d.Folder, acceptFile)
	if _, err := os.Stat(marker); err != nil {
		return Mount{}, fmt.Errorf("%s is on the system disk. Mount a disk or share there, or create the file %s to use it anyway", d.Folder, marker)
	}
	return mount, nil
}

// checkReserve keeps a backup out of the space that is reserved for VMs, if its folder shares their file system.
func (r *Registry) checkReserve(d definition) error {
	if d.Folder == "" || r.space.Reserved(d.Folder) == 0 {
		return nil
	}
	if room, err := r.space.Room(d.Folder); err != nil || room >= writeBehind {
		return err
	}
	return fmt.Errorf("the free space in %s is reserved for VMs", d.Folder)
}
