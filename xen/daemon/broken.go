package daemon

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/engine/model"
	"holdfast/xen/disk"
	"holdfast/xen/disk/sums"
)

// lasting is for how long a copy cannot be opened before people are told. A disk that comes back by itself is no work for them.
const lasting = 5 * time.Second

// broken returns the VMs whose copy on a host cannot be used, and why. Of another host it is what that one said when it was asked last.
func (d *Daemon) broken(host model.NodeID) map[string]string {
	if host != d.cfg.Engine.ID {
		return d.around.machines[host].broken
	}
	found := map[string]string{}
	for _, v := range d.vms {
		if v.twinBlocked() {
			found[v.definition.Name] = v.twinTrouble.why
		}
		switch s := v.storage; {
		case s == nil:
		case s.wrong != nil && time.Since(s.since) > lasting:
			found[v.definition.Name] = reason(s.wrong)
			if errors.Is(s.wrong, unix.EROFS) { // and it does not take writes again, or too much else is on it
				found[v.definition.Name] += fmt.Sprintf(". The kernel does that after an error of the disk. Look at the disk, and have its file system checked: "+
					"holdfast maintain %[1]s, reboot it, holdfast resume %[1]s", d.memberName(host))
			}
		case s.cramped != nil && !d.node.Pool().VM(v.id).InSync.Has(host):
			found[v.definition.Name] = reason(s.cramped)
		}
	}
	return found
}

// wrong returns what cannot be read of the disks of VMs on a host, because the data there are wrong.
func (d *Daemon) wrong(host model.NodeID) map[string]string {
	if host != d.cfg.Engine.ID {
		return d.around.machines[host].wrong
	}
	found := map[string]string{}
	for _, v := range d.vms {
		if s := v.storage; s != nil && s.copy != nil {
			if blocks := s.copy.Wrong(); len(blocks) > 0 {
				found[v.definition.Name] = s.places(blocks)
			}
		}
	}
	return found
}

// places names blocks of the copy as the guest knows them: the first ones that lie together, and how many there are besides.
func (s *storage) places(blocks []int64) string {
	n := int64(1)
	for n < int64(len(blocks)) && blocks[n] == blocks[0]+n {
		n++
	}
	text, at := "", blocks[0]*sums.Block
	for _, p := range s.parts {
		if p.At <= at && at < p.At+p.Size {
			from, size := p.From+at-p.At, min(n*sums.Block, p.At+p.Size-at)
			text = fmt.Sprintf("%d sectors from %d on of %s", size/disk.Sector, from/disk.Sector, s.disks[p.Disk].name)
		}
	}
	if rest := int64(len(blocks)) - n; rest > 0 {
		text += fmt.Sprintf(", and %d KiB elsewhere,", rest*sums.Block>>10)
	}
	return text
}

// reason says why, in one line and without what people know already.
func reason(err error) string {
	text := strings.ReplaceAll(err.Error(), "\n", "; ")
	if _, rest, found := strings.Cut(text, "open the copy of "); found {
		if _, rest, found = strings.Cut(rest, ": "); found {
			text = rest
		}
	}
	return text
}
