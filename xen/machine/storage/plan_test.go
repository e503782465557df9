package storage

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func disk(name string, volumes ...Volume) Disk {
	d := Disk{Path: "/test/" + name, Bytes: 100 * gib}
	for i, v := range volumes {
		v.Number, v.Path = i+1, d.Partition(i+1)
		d.Volumes = append(d.Volumes, v)
	}
	return d
}

func systemDisk(name string, copies Volume) Disk {
	return disk(name, Volume{Name: nameBIOS}, Volume{Name: nameEFI}, Volume{Name: nameSystem, Installed: true}, copies)
}

func TestPlans(t *testing.T) {
	copies := Volume{Name: nameCopies, UUID: "1", Folder: "/", VMs: []string{"db"}}
	mirrored := Volume{Name: nameCopies, UUID: "2", Array: "3", Folder: "/"}
	windows := Volume{Type: "ntfs", Label: "\x1b[2J"}
	blank := []Disk{disk("a"), disk("b"), disk("c")}
	apart := []Disk{disk("a"), disk("b", copies)}
	copiesOnRoot := systemDisk("a", copies)
	copiesOnRoot.Volumes[2].VMs = []string{"web"}
	claiming := systemDisk("a", copies)
	claiming.Volumes[2].claims = []claim{{VM: "web", Path: "/test/b"}}

	for name, c := range map[string]struct {
		disks                   []Disk
		system, copies, destroy string
		witness                 bool
		want, refusal           string
	}{
		"one disk":            {disks: blank, system: "a", want: "VMs go on /test/a4, without"},
		"mirror":              {disks: blank, system: "b a", want: "VMs go on a mirror of /test/a4 and /test/b4"},
		"own disk for copies": {disks: blank, system: "a b", copies: "c", want: "VMs go on /test/c4"},
		"three disks":         {disks: blank, system: "a b c", refusal: "or two"},
		"one disk twice":      {disks: blank, system: "a a", refusal: "twice"},
		"half shared":         {disks: blank, system: "a b", copies: "b c", refusal: "same disks"},
		"unknown disk":        {disks: blank, system: "z", refusal: "no disk"},
		"witness with copies": {disks: blank, system: "a", copies: "b", witness: true, refusal: "a witness"},
		"small disk":          {disks: []Disk{{Path: "/test/a", Serial: "S", Bytes: 7 * gib}}, system: "S", refusal: "needs 8 GiB"},
		"same serial number":  {disks: []Disk{{Path: "/test/a", Serial: "S"}, {Path: "/test/b", Serial: "S"}}, system: "S", refusal: "both"},
		"other system":        {disks: []Disk{disk("a", windows)}, system: "a", want: `ERASE a (100.0 GiB): ntfs "?[2J"`},

		"copies are found":       {disks: apart, system: "a", want: "stay on /test/b1"},
		"copies are chosen":      {disks: apart, system: "a", copies: "b", want: "KEEP  b (100.0 GiB): Holdfast's copies of db"},
		"disks swapped":          {disks: apart, system: "b", copies: "a", refusal: "copies of db, so it is kept"},
		"witness over copies":    {disks: apart, system: "b", witness: true, refusal: "it is kept"},
		"destroyed":              {disks: apart, system: "b", destroy: "b", want: "ERASE b (100.0 GiB): Holdfast's copies of db"},
		"destroyed but not used": {disks: apart, system: "a", destroy: "b", refusal: "neither"},
		"two sets of copies":     {disks: []Disk{systemDisk("a", copies), disk("b", mirrored)}, system: "a", refusal: "different file systems"},
		"clone":                  {disks: []Disk{systemDisk("a", copies), disk("b", copies)}, system: "a", refusal: "clone"},
		"old system stays":       {disks: []Disk{systemDisk("a", copies), disk("b")}, system: "b", want: "old system on a"},
		"mirror is reinstalled":  {disks: []Disk{systemDisk("a", mirrored), systemDisk("b", mirrored)}, system: "a b", want: "stay on a mirror"},
		"mirror has a new disk":  {disks: []Disk{systemDisk("a", mirrored), disk("b")}, system: "a b", want: "stay on /test/a4, without"},
		"mirror is half renamed": {
			disks:  []Disk{systemDisk("a", mirrored), systemDisk("b", Volume{Name: nameNew, UUID: "2", Array: "3"})},
			system: "a b", want: "ERASE only the system on b",
		},
		"copies in the system": {disks: []Disk{copiesOnRoot}, system: "a", refusal: "copies of web"},
		"a VM's own device":    {disks: []Disk{disk("a", windows), disk("b", copies)}, system: "a", refusal: "may be a disk of db"},
		"blank but claimed":    {disks: []Disk{claiming, disk("b")}, system: "a b", refusal: "may be a disk of db or web"},
	} {
		t.Run(name, func(t *testing.T) {
			protectRelated(c.disks)
			choice := Choice{System: strings.Fields(c.system), Copies: strings.Fields(c.copies), Destroy: strings.Fields(c.destroy)}
			plan, err := NewPlan(c.disks, choice, !c.witness)
			if c.refusal != "" {
				require.ErrorContains(t, err, c.refusal)
				return
			}
			require.NoError(t, err)
			assert.Contains(t, plan.String(), c.want)
			assert.ElementsMatch(t, choice.Destroy, plan.Destroyed())
		})
	}
}
