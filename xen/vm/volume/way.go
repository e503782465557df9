package volume

// Way has the methods of daemon.DiskWay, which documents them.
type Way interface {
	Prepare() error
	Attach(name, socket string, size int64, running bool) (device string, err error)
	Detach(name string) error
	Grow(name, own string, size int64) error
	Refresh(name string) error
	Below(name, device string) (data string, err error)
	StepIn(device, to string, size int64) error
	StepOut(name, device string) error
	Bypassed(device string) (bool, error)
	Stepped(name string) bool
}

// FromWay adapts a Way. The result is nil for nil, always an Interposer, and a Describer if way is one.
func FromWay(way Way) Attacher {
	if way == nil {
		return nil
	}
	if describer, ok := way.(Describer); ok {
		return struct {
			wayAdapter
			Describer
		}{wayAdapter{way}, describer}
	}
	return wayAdapter{way}
}

type wayAdapter struct{ way Way }

var _ Interposer = wayAdapter{}

func (a wayAdapter) Attach(d Disk, running bool) (string, error) {
	return a.way.Attach(d.Name, d.Socket, d.Size, running)
}

func (a wayAdapter) Prepare() error                    { return a.way.Prepare() }
func (a wayAdapter) Detach(d Disk) error               { return a.way.Detach(d.Name) }
func (a wayAdapter) Resize(d Disk) error               { return a.way.Grow(d.Name, d.Own, d.Size) }
func (a wayAdapter) Invalidate(d Disk) error           { return a.way.Refresh(d.Name) }
func (a wayAdapter) Backing(d Disk) (string, error)    { return a.way.Below(d.Name, d.Own) }
func (a wayAdapter) HasBacking(d Disk) bool            { return a.way.Stepped(d.Name) }
func (a wayAdapter) Interpose(d Disk, to string) error { return a.way.StepIn(d.Own, to, d.Size) }
func (a wayAdapter) Bypassed(d Disk) (bool, error)     { return a.way.Bypassed(d.Own) }
func (a wayAdapter) Restore(d Disk) error              { return a.way.StepOut(d.Name, d.Own) }

// deviceEventer is a Way or an Attacher that counts the changes of the host's devices, as kernel.Way does. It is called in the loop.
type deviceEventer interface{ DeviceEvents() uint64 }

// deviceEvents returns 0 if source does not count them.
func deviceEvents(source any) uint64 {
	if counter, can := source.(deviceEventer); can {
		return counter.DeviceEvents()
	}
	return 0
}

func (a wayAdapter) DeviceEvents() uint64 { return deviceEvents(a.way) }
