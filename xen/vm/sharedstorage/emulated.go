package sharedstorage

import (
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"path/filepath"
	"slices"

	"holdfast/xen/disk/direct"
	"holdfast/xen/hypervisor"
)

// Everything in this file is for the VM's worker.

func (d *Disks) socket(disk hypervisor.SharedDisk) string {
	return filepath.Join(d.host.cfg.Sockets, url.PathEscape(d.env.Name)+".shared-"+disk.Name)
}

// ServeEmulated serves a disk to the device model of a domain that is tracked, and returns the options of its NBD client.
func (d *Disks) ServeEmulated(e hypervisor.EmulatedDisk) (string, error) {
	i := slices.IndexFunc(d.disks, func(disk hypervisor.SharedDisk) bool { return disk.Name == e.Name && !disk.ReadOnly })
	if i < 0 {
		return "", fmt.Errorf("%s has no writable shared disk %s", d.env.Name, e.Name)
	}
	if err := d.serve(d.disks[i]); err != nil {
		return "", err
	}
	return direct.OpenFor(d.socket(d.disks[i]), e.Process)
}

// ResumeEmulated serves the disks that an earlier daemon has served to a running guest. It may be repeated.
func (d *Disks) ResumeEmulated() error {
	for _, disk := range d.disks {
		served, err := direct.IsOpenFor(d.socket(disk))
		if !served {
			if err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
			continue
		}
		if err := d.serve(disk); err != nil {
			return err
		}
		if _, err := direct.Resume(d.socket(disk)); err != nil {
			return err
		}
	}
	return nil
}

func (d *Disks) serve(disk hypervisor.SharedDisk) error {
	if d.servers[disk.Name] != nil {
		return nil
	}
	if err := d.verify(forRunningGuest); err != nil {
		return err
	}
	s, err := serve(d.env.Node.Context(), disk.Path, d.socket(disk), func(err error) { d.env.Failed("serve a shared disk", err) })
	if err == nil {
		d.servers[disk.Name] = s
	}
	return err
}

// endEmulated ends the device model and its servers. It returns hypervisor.ErrInFlight until the storage has answered their requests.
func (d *Disks) endEmulated() error {
	for _, disk := range d.disks {
		if err := direct.Close(d.socket(disk)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	for name, s := range d.servers {
		s.stop()
		select {
		case <-s.ended:
			delete(d.servers, name)
		default:
		}
	}
	if len(d.servers) > 0 {
		return hypervisor.ErrInFlight
	}
	return nil
}

// Close stops the servers, and waits for their requests. The next guest or daemon must not be overtaken by those.
func (d *Disks) Close() {
	for _, s := range d.servers {
		s.stop()
		<-s.ended
	}
	clear(d.servers)
}
