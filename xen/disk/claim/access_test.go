package claim

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var db, web = Owner{Name: "db", VM: 1}, Owner{Name: "web", VM: 2}

// host is a table whose state, copies and devices are in one temporary folder.
type host struct {
	*Table
	t    *testing.T
	root string
}

func newHost(t *testing.T) *host {
	h := &host{t: t, root: t.TempDir()}
	require.NoError(t, h.restart("key"))
	return h
}

func (h *host) restart(member string) (err error) {
	h.Table, err = Load(h.root, member, nil)
	return err
}

func (h *host) at(name string) string { return filepath.Join(h.root, name) }

// file makes a file that contains its name.
func (h *host) file(name string) string {
	require.NoError(h.t, os.MkdirAll(filepath.Dir(h.at(name)), 0o700))
	require.NoError(h.t, os.WriteFile(h.at(name), []byte(name), 0o600))
	return h.at(name)
}

func (h *host) claim(key Key, path string) Claim {
	identity, err := h.Identify(path)
	require.NoError(h.t, err)
	c := Claim{Key: key, State: Held, Path: path, Identity: identity}
	require.NoError(h.t, h.Admit(c))
	return c
}

func (h *host) of(owner Owner) *Access { return h.Access(owner, h.at(owner.Name)) }

// refuses tries every way to change a file.
func (h *host) refuses(a *Access, path string) {
	h.t.Helper()
	before, err := os.ReadFile(path)
	require.NoError(h.t, err)
	_, openErr := a.Open(path, 0)
	_, createErr := a.Create(path, 0)
	for i, err := range []error{
		openErr, createErr, a.Extend(path, 4096), a.Truncate(path), a.WriteFile(path, nil), a.Remove(path), a.Rename(path, path+"2"),
		a.Rename(h.file("db/sums"), path), a.Blank(path, 0, 1, func(step func() error) error { return step() }),
	} {
		assert.ErrorIs(h.t, err, ErrNotClaimed, i)
	}
	after, err := os.ReadFile(path)
	require.NoError(h.t, err)
	assert.Equal(h.t, before, after)
}

func (h *host) opens(a *Access, path string) {
	h.t.Helper()
	d, err := a.Open(path, 0)
	require.NoError(h.t, err)
	require.NoError(h.t, d.Close())
}

func TestWriteNeedsClaimDeviceAndLog(t *testing.T) {
	h := newHost(t)
	sdb, sdc := h.file("dev/sdb"), h.file("dev/sdc")
	h.refuses(h.of(db), sdb)

	c := h.claim(Key{Owner: db, Disk: "data"}, sdb)
	h.opens(h.of(db), sdb)
	h.refuses(h.of(web), sdb)
	assert.ErrorIs(t, h.of(db).Remove(sdb), ErrNotClaimed, "Holdfast has not created it")
	second := c
	second.Owner = web
	assert.ErrorContains(t, h.Put(second), "has a disk of db")

	require.NoError(t, h.restart("key"))
	h.refuses(h.of(db), sdb)
	require.NoError(t, h.Admit(h.All()...))

	require.NoError(t, os.Rename(sdb, sdb+"~"))
	require.NoError(t, os.Rename(sdc, sdb))
	require.NoError(t, os.Rename(sdb+"~", sdc))
	h.refuses(h.of(db), sdb)
	assert.Equal(t, sdc, h.of(db).Resolve("data", sdb))
	h.opens(h.of(db), sdc)

	h.HandBack(func(Claim) bool { return true })
	h.refuses(h.of(db), sdc)
	require.NoError(t, h.restart("key"))
	assert.Equal(t, []Claim{{Key: c.Key, State: HandedBack, Path: sdc, Identity: c.Identity}}, h.All())
}

func TestOnlyOwnFilesLeaveTheFolder(t *testing.T) {
	for name, leave := range map[string]func(*host){
		"erase": func(h *host) { require.NoError(h.t, h.of(db).Erase(h.at("db"))) },
		"move aside, and delete": func(h *host) {
			require.NoError(h.t, h.of(db).MoveAside(h.at("db"), h.at("aside")))
			assert.Equal(h.t, []string{h.at("aside/data-xvdb"), h.at("aside/marks"), h.at("aside/recovery-3")}, list(h.at("aside")))
			assert.ErrorIs(h.t, h.Delete("db", h.file("aside/data")), ErrNotClaimed)
			assert.ErrorIs(h.t, h.Delete("web", h.at("aside/data-xvdb")), ErrNotClaimed)
			assert.NoError(h.t, h.Delete("db", h.at("aside/data-xvdb")))
			assert.NoFileExists(h.t, h.at("aside/data-xvdb"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHost(t)
			others := []string{h.file("db/data"), h.file("db/data-backup"), h.file("db/disk.img"), h.file("db/recovery-notes")}
			h.claim(Key{Owner: db, Disk: "data"}, others[0])
			h.claim(Key{Owner: db, Disk: "data-xvdb", Created: true}, h.file("db/data-xvdb"))
			h.file("db/marks")
			h.file("db/recovery-3")
			leave(h)
			assert.Equal(t, others, list(h.at("db")))
			_, held := h.Find(Claim.Exclusive)
			assert.False(t, held)
		})
	}
}

func TestStoredTable(t *testing.T) {
	h := newHost(t)
	c := h.claim(Key{Owner: db, Disk: "data"}, h.file("sdb"))
	require.NoError(t, h.restart("another key"))
	assert.Empty(t, h.All(), "the machine has joined again")

	require.NoError(t, os.WriteFile(h.at(File), []byte("{"), 0o600))
	assert.ErrorContains(t, h.restart("key"), "damaged")
	require.NoError(t, h.Admit(c))
	h.opens(h.of(db), c.Path)

	const later = `{"format": 2, "claims": 7}`
	require.NoError(t, os.WriteFile(h.at(File), []byte(later), 0o600))
	assert.ErrorContains(t, h.restart("key"), "later release")
	require.NoError(t, h.Admit(c))
	_, err := h.of(db).Open(c.Path, 0)
	assert.ErrorContains(t, err, "later release")
	text, err := os.ReadFile(h.at(File))
	require.NoError(t, err)
	assert.Equal(t, later, string(text))
}

func TestFailingSystemDiskKeepsNoGuestFromItsDisk(t *testing.T) {
	h := newHost(t)
	inTheWay := h.at(".new-" + File)
	require.NoError(t, os.Mkdir(inTheWay, 0o700))
	c := h.claim(Key{Owner: db, Disk: "data"}, h.file("sdb"))
	h.opens(h.of(db), c.Path)
	require.Error(t, h.Save())

	require.NoError(t, os.Remove(inTheWay))
	require.NoError(t, h.Save())
	require.NoError(t, h.restart("key"))
	assert.Equal(t, []Claim{c}, h.All())
}

func FuzzLoad(f *testing.F) {
	f.Add(`{"format":1,"member":"key","claims":[{"vm":"db","number":1,"disk":"data","state":"held","path":"sdb","samples":{"0":1}}]}`)
	f.Fuzz(func(t *testing.T, text string) {
		h := newHost(t)
		require.NoError(t, os.WriteFile(h.at(File), []byte(text), 0o600))
		_ = h.restart("key")
		_, admitted := h.Find(Claim.Admitted)
		assert.False(t, admitted, "no file can stand in for the control log")
	})
}
