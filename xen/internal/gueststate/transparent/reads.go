package transparent

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"holdfast/xen/hypercall"
)

// backendDevices is where dom0's kernel has the statistics of its backends.
var backendDevices = "/sys/bus/xen-backend/devices"

// readCounters tells whether a block backend may have written into the guest's memory. It keeps up to a thousand pages of each ring mapped
// (persistent grants), but writes to them only for a read.
type readCounters struct {
	files   []*os.File
	unknown bool   // a disk has no counter
	last    string // the counters at the last checkpoint
	pending bool   // that one had a read in flight, or there was none
}

func (r *readCounters) open(domain hypercall.Domain, devices []device) error {
	err := r.close()
	r.pending = true
	for _, d := range devices {
		if id, isDisk := strings.CutPrefix(d.Name, "vbd/"); isDisk {
			if file, err := os.Open(fmt.Sprintf("%s/vbd-%d-%s/statistics/rd_req", backendDevices, domain, id)); err == nil {
				r.files = append(r.files, file)
			} else {
				r.unknown = true
			}
		}
	}
	return err
}

// changed is called once for each checkpoint, after its rings are copied. A read is counted when it begins.
func (r *readCounters) changed(reading bool) bool {
	var now []byte
	failed := r.unknown
	for _, file := range r.files {
		var text [24]byte
		n, err := file.ReadAt(text[:], 0)
		now, failed = append(now, text[:n]...), failed || !errors.Is(err, io.EOF)
	}
	changed := failed || r.pending || string(now) != r.last
	r.last, r.pending = string(now), reading
	return changed
}

func (r *readCounters) close() (err error) {
	for _, file := range r.files {
		err = errors.Join(err, file.Close())
	}
	*r = readCounters{}
	return err
}
