package daemon

import (
	"net/url"
	"path/filepath"
	"sync"
	"time"

	"holdfast/engine/model"
	"holdfast/xen/disk"
	"holdfast/xen/disk/device"
	"holdfast/xen/disk/layout"
	"holdfast/xen/disk/marks"
	"holdfast/xen/hypervisor"
)

// Disks say how this host keeps the disks of VMs. The zero value: it keeps none, and protects VMs without.
type Disks struct {
	// Folder has the copies that this host makes, and what lies beside those on devices.
	Folder string
	// Sockets is the folder in which guests find their disks: NAME.disk speaks the protocol of network block devices, and so does NAME.disk-xvdb of another
	// disk than the first.
	Sockets string
	// Devices open what copies lie on; nil: as the kernel has it.
	Devices device.Opener
	// Way brings served disks to guests; nil: they find the socket by themselves.
	Way DiskWay
}

// extentOf returns the size of the extents in which disks of so many bytes are mirrored. That is 1 MiB, less for small
// disks, and more for those that would have more than a million.
func extentOf(size int64) int64 {
	const few, many = 1 << 8, 1 << 20
	extent := int64(64 << 10)
	for size/extent > few && extent < 1<<20 || size/extent >= many {
		extent *= 2
	}
	return extent
}

// space returns the size of disks as the engine counts, and where each of them lies there.
func space(d *hypervisor.Disks) (model.Space, []layout.Part, error) {
	l := d.Layout()
	parts, err := l.Parts()
	if err != nil {
		return model.Space{}, nil, err
	}
	return model.Space{Extents: uint32((layout.Size(parts) + l.Extent - 1) / l.Extent), ExtentSectors: uint32(l.Extent / disk.Sector)}, parts, nil
}

// storage is this host's copy of a VM's disks, with what is on its way to it and from it. It belongs to the loop; operations run beside it and come
// back as calls.
type storage struct {
	v     *vm
	place disk.Place // it belongs to the opener
	head  marks.Head // but for the generation
	disks []served
	parts []layout.Part // where they lie
	grew  bool          // and the guest does not know it yet
	fails bool          // the copy failed an operation, and was not opened since
	stale bool          // the engine wants the newest opening to count the copy as lost
	wrong error         // why the copy cannot be opened
	since time.Time     // when that began

	copy    *disk.Copy      // nil: it is not open
	under   *sync.WaitGroup // the operations under way
	before  *sync.WaitGroup // those that were ended: none begins until nothing of them reaches the copy any more
	life    uint64          // of the operations under way: what others bring back counts no more
	writer  worker          // of writes that need not be durable at once: side by side they would wait for each other in the kernel
	opener  worker
	opening uint64     // the number of the newest opening
	using   *disk.Copy // the copy that is open, also if the loop does not know it yet, or any more; it belongs to the opener

	requests parcels // the guest's writes, by the operation
	answers  parcels // what was read, for the guest or for the other home, by the request
	extents  parcels // what was read to be copied, by the operation
	copies   parcels // what the other home sent: extents, and what mends a copy
	incoming parcels // the guest's writes at the other home, by session and sequence
	blank    []byte  // an extent of zeros, for all that come without data; nobody writes to it

	front *frontend // of the instance, or of the twin; nil: there is none
	late  late
	held  disk.Held // the guest's writes that wait for their checkpoint

	unheld  model.Seq // the first of them that is not kept; 0: all are
	cramped error     // why that was so the last time; nil: a checkpoint was sealed since

	attached attachment
	led      []string // devices that the guest uses no more, although it was started with them

	onOwnDevices model.NodeSet // the hosts whose copies are on what the guest brought
	noDiscards   model.NodeSet // those that run a release without discard
}

// served is one of the guest's disks.
type served struct {
	name   string // db, or db/xvdb of another than the first one
	size   int64
	socket string
	own    string // the device that the guest brought; empty: the copy is Holdfast's

	properties hypervisor.DiskProperties
}

// room is how many bytes of a VM's data each kind may take, beside those that its guest waits for. An extent has a quarter of it at most.
const room = 64 << 20

// newStorage returns the storage of a VM with such disks; nil: it has none, or this host keeps none.
func (v *vm) newStorage(described *hypervisor.Disks) *storage {
	d := &v.d.cfg.Disks
	if described == nil || d.Folder == "" {
		return nil
	}
	size, parts, err := space(described)
	v.failed("understand how its disks lie", err) // and no copy opens
	name := url.PathEscape(v.definition.Name)
	s := &storage{v: v, parts: parts, under: &sync.WaitGroup{}, before: &sync.WaitGroup{}, head: marks.Head{
		Pool: v.d.cfg.Pool, Name: v.definition.Name, VM: v.id, Extents: size.Extents, ExtentSectors: size.ExtentSectors,
	}}
	s.place = v.d.place(name)
	s.place.Parts = parts
	for i, one := range described.All() {
		own, label, file, socket := one.Devices[v.d.cfg.Engine.ID], v.definition.Name, "data", name+".disk"
		if i > 0 {
			label, file, socket = label+"/"+one.Name, file+"-"+one.Name, socket+"-"+one.Name
		}
		s.place.Disks = append(s.place.Disks, disk.Disk{Path: own, File: file, Size: one.Size, Thin: own != "" && one.Properties.Discard})
		s.disks = append(s.disks, served{name: label, size: one.Size, socket: filepath.Join(d.Sockets, socket), own: own, properties: one.Properties})
		for host := range one.Devices {
			s.onOwnDevices |= model.Nodes(host)
		}
	}
	if err == nil {
		s.head.Size = layout.Size(parts)
	}
	if len(s.disks) > 1 {
		s.head.Disks = described.Layout().Sizes
	}
	for _, p := range []*parcels{&s.requests, &s.answers, &s.extents, &s.copies, &s.incoming} {
		p.most = room
	}
	s.incoming.most = 2 * room // the guest's requests under way come on top of what it may be ahead
	s.held.Place = s.place
	return s
}

// place returns where the copy of a VM is that has such a name among files.
func (d *Daemon) place(name string) disk.Place {
	return disk.Place{
		Folder: filepath.Join(d.cfg.Disks.Folder, name), Devices: d.cfg.Disks.Devices,
		Promises: filepath.Join(d.cfg.State, "promises-"+name), Mounted: filepath.Join(d.cfg.State, "copies-mounted"),
	}
}

// offer offers the disk to an instance that is about to be, withdraw ends that. Its requests wait until serve.
func (s *storage) offer(running bool) {
	s.withdraw()
	s.front = s.newFrontend()
	s.attach(running)
}

func (s *storage) withdraw() {
	if s.front != nil {
		s.front.close()
		s.front, s.led = nil, nil
		s.late.end()
	}
}

// serve has the engine hear of what the instance wants, also of what an earlier life, or other machines of the engine, were told.
func (s *storage) serve() {
	if s.front != nil {
		s.front.serve()
	}
}

// perform does what the engine decided about the disk.
func (s *storage) perform(e *model.Effect) {
	switch e.Kind {
	case model.EffectOpen:
		s.stale = e.Flags.Has(model.FlagLost)
		s.open(e.ID, e.Gen)
	case model.EffectTrust:
		if s.copy != nil {
			s.copy.Trust()
		}
	case model.EffectIntent:
		s.intend(e)
	case model.EffectForget, model.EffectChanged:
		extents, ok := model.ParseBitmap(e.Data, int(s.head.Extents))
		switch {
		case !ok || s.copy == nil:
		case e.Kind == model.EffectForget:
			s.copy.Forget(extents)
		default:
			s.copy.Marks().Unchange(extents)
		}
	case model.EffectDisk:
		s.operate(e)
	case model.EffectDiskCopy:
		s.write(e.ID, &e.IO, s.incoming.take(e.Session, uint64(e.Seq)))
	case model.EffectDiskHold:
		s.hold(e)
	case model.EffectDiskRead:
		if e.Flags.Has(model.FlagFull) { // the other home copies an extent
			s.readExtent(e.ID, uint32(e.IO.Sector/uint64(s.head.ExtentSectors)), &s.answers, uint64(e.Seq))
		} else {
			s.read(e.ID, &e.IO, uint64(e.Seq))
		}
	case model.EffectExtentRead:
		s.readExtent(e.ID, e.Count, &s.extents, e.ID)
	case model.EffectExtentSum:
		s.sum(e.ID, e.Count)
	case model.EffectExtentWrite:
		extent, data, unsure := e.Count, s.copies.take(e.Session, uint64(e.Seq)).Bytes, e.Flags.Has(model.FlagUnsure)
		s.run(e.ID, true, func(c *disk.Copy) error { return c.WriteExtent(extent, data, unsure) }, nil)
	case model.EffectComplete:
		if s.front != nil {
			s.front.complete(e)
		}
	}
}
