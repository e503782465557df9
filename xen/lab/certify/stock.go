package certify

import (
	"errors"
	"fmt"

	"holdfast/faults"
	"holdfast/scenarios/script"
)

// errNoPackage is returned for stock machines that would have no Holdfast.
var errNoPackage = errors.New("stock machines install Holdfast's package: name it with --package; make package writes it into the folder out")

// mountCopies is shell text that gives a stock host a file system for copies of disks, now and after each boot.
const mountCopies = `mke2fs -q -t ext4 -L copies /dev/disk/by-id/virtio-data
mkdir -p ` + holdfastDisks + `
echo 'LABEL=copies ` + holdfastDisks + ` ext4 defaults 0 2' >>/etc/fstab
mount ` + holdfastDisks + `
sync
`

// stockSupported checks what a script and a driver ask of stock machines, if the run has those.
func stockSupported(s *script.Script, d Driver, opt Options) error {
	if !opt.Stock {
		return nil
	}
	if !d.Members() {
		return fmt.Errorf("driver %s: only the small hosts have its tools", d.Name())
	}
	if vm := &s.VMs[0]; vm.Service != script.ServiceLog {
		return fmt.Errorf("line %d: service %s: the stock guest's Redis takes the place of a log on a disk only", vm.Note.Line, vm.Service)
	}
	for _, a := range s.Actions {
		switch f := &a.Fault; {
		case f.Kind == faults.ToolstackError || f.Kind == faults.ToolstackHang || f.Kind == faults.HalfCreate:
			return fmt.Errorf("line %d: %s: the lab would have to replace Debian's xl", a.Note.Line, f)
		case f.Kind.Class() == faults.ClassDisk && s.OnSystemDisk(f):
			return fmt.Errorf("line %d: %s: that disk holds the whole system, the lab's agent included", a.Note.Line, f)
		}
	}
	return nil
}
