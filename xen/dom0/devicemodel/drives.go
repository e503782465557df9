package devicemodel

import (
	"errors"
	"slices"
	"strings"

	"holdfast/xen/dom0/hypercall"
)

// drive is an entry of QMP's query-block.
type drive struct {
	Device   string `json:"device"`
	TrayOpen bool   `json:"tray_open"`
	Inserted *struct {
		File     string `json:"file"`
		ReadOnly bool   `json:"ro"`
	} `json:"inserted"`
}

func (m *Model) drives() (drives []drive, err error) {
	err = m.do("list its drives", "query-block", nil, &drives)
	return drives, err
}

// ChangeDisc puts an image into a domain's first CD drive, or with "" empties that. The device model may be stopped, or wait for a state.
func ChangeDisc(d hypercall.Domain, image string) error {
	m, err := open(d, toolSocket) // checkpoints keep the other one
	if err != nil {
		return err
	}
	return errors.Join(m.changeDisc(image), m.Close())
}

func (m *Model) changeDisc(image string) error {
	drives, err := m.drives()
	if err != nil {
		return err
	}
	at := slices.IndexFunc(drives, func(d drive) bool { return strings.HasPrefix(d.Device, "ide-") }) // as libxl names CD drives
	if at < 0 {
		return failed(m.domain, "change the disc", errors.New("it emulates no CD drive"))
	}
	cd := drives[at]
	if cd.Inserted == nil && image == "" || cd.Inserted != nil && cd.Inserted.File == image && !cd.TrayOpen {
		return nil
	}
	defer noteDiscChange(m.domain)
	if err := m.do("eject the disc", "eject", map[string]any{"device": cd.Device, "force": true}, nil); err != nil || image == "" {
		return err
	}
	return m.do("insert the disc", "blockdev-change-medium",
		map[string]any{"device": cd.Device, "filename": image, "format": "raw", "read-only-mode": "read-only"}, nil)
}
