package guestconfig

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"holdfast/xen/hypervisor/xlcfg"
)

const threeNICs = "uuid = 'u'\nvif = [ 'mac=00:16:3e:00:00:01,bridge=office', 'mac=00:16:3e:00:00:02,bridge=ward,vlan=30', 'mac=00:16:3e:00:00:03,bridge=lab' ]\n"

func TestEditLetsMaximaFollow(t *testing.T) {
	for before, want := range map[string]string{
		"memory = 512 # small\n":       "memory = 1024 # small\n",
		"memory = 2048; maxmem = 2048": "memory = 1024; maxmem = 1024",
		"memory = 512; maxmem = 768":   "memory = 1024; maxmem = 1024",
		"memory = 512; maxmem = 4096":  "memory = 1024; maxmem = 4096",
	} {
		got, err := XL(nil).Edit(before, Edit{MemoryMiB: 1024})
		require.NoError(t, err)
		assert.Equal(t, want, got)
	}
}

func TestEditKeepsTheNumbersOfNICs(t *testing.T) {
	text, err := XL(nil).Edit(threeNICs, Edit{RemoveNICs: []string{"0", "00:16:3E:00:00:03"}, AddNICs: []string{"bridge=new"}})
	require.NoError(t, err)
	c, err := xlcfg.Parse(text)
	require.NoError(t, err)
	nics := c.NICs()
	require.Len(t, nics, 2)
	assert.Equal(t, xlcfg.NIC{ID: 1, MAC: "00:16:3e:00:00:02", Bridge: "ward", VLAN: "30"}, nics[0])
	assert.Equal(t, 2, nics[1].ID)
	assert.Regexp(t, "^00:16:3e:", nics[1].MAC)
}

func TestEditRefusals(t *testing.T) {
	for want, e := range map[string]Edit{
		`no NIC "3"`:                 {RemoveNICs: []string{"3"}},
		`no option "brigde"`:         {AddNICs: []string{"brigde=ward"}},
		"not the MAC address":        {AddNICs: []string{"mac=01:00:5e:00:00:01"}},
		`no disk "xvdz"`:             {RemoveDisks: []string{"xvdz"}},
		"is not the name of a disk.": {AddDisks: []Disk{{Name: "xvdb,script=/bin/sh", Target: "/dev/vg/data"}}},
	} {
		_, err := XL(nil).Edit(threeNICs, e)
		assert.ErrorContains(t, err, want)
	}
}

func TestInheritKeepsTheIdentity(t *testing.T) {
	text, err := XL(nil).Inherit("vif = [ 'bridge=ward', 'bridge=new', 'bridge=renamed' ] # mine\n", threeNICs)
	require.NoError(t, err)
	c, err := xlcfg.Parse(text)
	require.NoError(t, err)
	nics := c.NICs()
	assert.Contains(t, text, "# mine")
	assert.Equal(t, "u", c.Text("uuid"))
	assert.Equal(t, xlcfg.NIC{ID: 0, MAC: "00:16:3e:00:00:02", Bridge: "ward", VLAN: "30"}, nics[0])
	assert.NotContains(t, threeNICs, nics[1].MAC)
	assert.Equal(t, "00:16:3e:00:00:03", nics[2].MAC)
}

func TestRedact(t *testing.T) {
	got := XL(nil).Redact(`name = 'db'; memory = 512 # was vncpasswd = 'secret'
vncpasswd = 'secret'
vfb = [ 'vnc=1,vncpasswd=secret' ]
disk = [ '/dev/vg/db,raw,xvda,rw', 'vdev=xvdc,cdrom,target=https://ann:secret@example.org/a.iso' ]`)
	assert.Equal(t, `disk = [ "/dev/vg/db,raw,xvda,rw", "format=raw,vdev=xvdc,devtype=cdrom,access=ro,target=(hidden)" ]
memory = 512
name = "db"
vfb = (hidden)
vncpasswd = (hidden)
`, got)
}
