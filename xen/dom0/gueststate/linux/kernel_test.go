package linux_test

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"holdfast/xen/dom0/gueststate/linux"
	"holdfast/xen/dom0/gueststate/linux/linuxtest"
	"holdfast/xen/hypervisor/state"
)

// volatile is the least that a Memory must do: each page is overwritten by the next call.
type volatile struct {
	guest     *linuxtest.Guest
	buffer    [state.PageBytes]byte
	before    func(f state.Frame) error
	announced map[state.Frame]bool
	largest   int
}

func (v *volatile) Page(f state.Frame) ([]byte, error) {
	if v.before != nil {
		if err := v.before(f); err != nil {
			return nil, err
		}
	}
	page, err := v.guest.Page(f)
	copy(v.buffer[:], page)
	return v.buffer[:], err
}

func (v *volatile) Prefetch(frames []state.Frame) {
	v.announced, v.largest = map[state.Frame]bool{}, max(v.largest, len(frames))
	for _, f := range frames {
		v.announced[f] = true
	}
}

func open(t *testing.T, g *linuxtest.Guest) *linux.Kernel {
	t.Helper()
	k, err := linux.Open(&volatile{guest: g}, g.Boot())
	require.NoError(t, err)
	return k
}

// booted is a guest that a test damages before it is opened.
type booted struct {
	*linuxtest.Guest
	registers linux.Registers
	kernel    *linux.Kernel
}

func boot(t testing.TB, g *linuxtest.Guest) *booted {
	r := g.Boot()
	k, err := linux.Open(g, r)
	require.NoError(t, err)
	return &booted{g, r, k}
}

func (b *booted) symbol(name string) uint64 { return b.kernel.Symbols(name)[0] }

func (b *booted) info() []byte {
	return b.Memory[bytes.Index(b.Memory, []byte("OSRELEASE=")):][:state.PageBytes]
}

func (b *booted) table(name string) uint64 {
	address, _ := strconv.ParseUint(string(regexp.MustCompile(name + `\)=(\w+)`).FindSubmatch(b.info())[1]), 16, 64)
	return address
}

func (b *booted) setTable(name string, address uint64) {
	b.replace(fmt.Sprintf("%s)=%x", name, b.table(name)), fmt.Sprintf("%s)=%x", name, address))
}

func (b *booted) replace(from, to string) {
	copy(b.info(), strings.Replace(string(b.info()), from, to, 1))
}

func TestOpen(t *testing.T) {
	for name, o := range map[string]linuxtest.Options{
		"plain":         {},
		"five levels":   {FiveLevels: true},
		"isolation":     {Isolation: true},
		"both":          {FiveLevels: true, Isolation: true},
		"base-relative": {Offsets: linuxtest.BaseRelative},
		"self-relative": {Offsets: linuxtest.SelfRelative},
	} {
		t.Run(name, func(t *testing.T) {
			o.Release = "6.12.48+deb13-amd64"
			g := linuxtest.New(o)
			want := g.Variable("answer", []byte{42, 0, 0, 0})
			k := open(t, g)
			major, minor := k.Version()
			require.Equal(t, []any{o.Release, 6, 12}, []any{k.Release, major, minor})
			require.Equal(t, []uint64{want}, k.Symbols("answer"))
			value, err := k.Space(g).Uint32(want)
			require.NoError(t, err)
			require.EqualValues(t, 42, value)
		})
	}
}

func TestOpenNamesTheMissingTable(t *testing.T) {
	for want, o := range map[string]linuxtest.Options{
		"it has no VMCOREINFO: it is not 64-bit Linux 6.0 or later, or is still booting":      {NoVMCoreInfo: true},
		"its kernel's VMCOREINFO names no kallsyms (Linux 6.0 or later with CONFIG_KALLSYMS)": {NoKallsyms: true},
		"its kernel's kallsyms has no variables (CONFIG_KALLSYMS_ALL)":                        {NoVariables: true},
		"its kernel has no BTF (CONFIG_DEBUG_INFO_BTF)":                                       {NoBTF: true},
	} {
		g := linuxtest.New(o)
		_, err := linux.Open(g, g.Boot())
		require.EqualError(t, err, want)
		require.ErrorIs(t, err, linux.ErrNoTables)
	}
	_, err := linux.Open(linuxtest.New(linuxtest.Options{}), linux.Registers{LSTAR: 0xfffff80000400000})
	require.ErrorIs(t, err, linux.ErrNoTables, "another operating system")
}

func TestOpenRefusesWritableTables(t *testing.T) {
	g := linuxtest.New(linuxtest.Options{WritableTables: true})
	_, err := linux.Open(g, g.Boot())
	require.ErrorContains(t, err, "is writable: it is still booting")
}

func TestOpenRefusesInconsistentTables(t *testing.T) {
	for want, damage := range map[string]func(b *booted){
		"do not lead to a kernel":     func(b *booted) { b.registers.CR3 = 0 },
		"the guest has no frame":      func(b *booted) { b.registers.CR3 = 1 << 40 },
		"but the vCPU's LSTAR says":   func(b *booted) { b.registers.LSTAR++ },
		"has _stext at":               func(b *booted) { b.setTable("_stext", b.table("_stext")+1) },
		"has init_top_pgt at":         func(b *booted) { b.setTable("init_top_pgt", b.table("_stext")) },
		"does not map the running":    func(b *booted) { clear(b.Bytes(b.symbol("init_top_pgt"), state.PageBytes)) },
		"in init_uts_ns":              func(b *booted) { b.replace("6.1.0", "6.2.0") },
		"malformed release":           func(b *booted) { b.replace("-test", "\x1b[2J") },
		"is outside the kernel image": func(b *booted) { b.setTable("kallsyms_offsets", b.Allocate(4096)) },
		"4294967295 symbols":          func(b *booted) { b.PutUint32(b.table("kallsyms_num_syms"), 1<<32-1) },
		"kallsyms is too large":       func(b *booted) { b.setTable("kallsyms_names", b.table("kallsyms_offsets")) },
		"token 0 does not end":        func(b *booted) { b.Write(b.table("kallsyms_token_index"), []byte{255, 255}) },
		"symbol 0 has no name":        func(b *booted) { b.Write(b.table("kallsyms_names"), []byte{255, 255}) },
		"out of order":                func(b *booted) { b.PutUint32(b.table("kallsyms_offsets"), 3<<30) },
		"no header":                   func(b *booted) { b.PutUint32(b.symbol("__start_BTF"), 0) },
		"a section passes its end":    func(b *booted) { b.PutUint32(b.symbol("__start_BTF")+12, 1<<32-1) },
		"type 1 is truncated":         func(b *booted) { b.PutUint32(b.symbol("__start_BTF")+12, 13) },
		"unknown kind 33":             func(b *booted) { b.PutUint32(b.symbol("__start_BTF")+28, 33<<24) },
		"unknown kind 31":             func(b *booted) { b.PutUint32(b.symbol("__start_BTF")+28, 31<<24) },
	} {
		t.Run(want, func(t *testing.T) {
			b := boot(t, linuxtest.New(linuxtest.Options{}))
			damage(b)
			_, err := linux.Open(b, b.registers)
			require.ErrorContains(t, err, want)
			require.NotErrorIs(t, err, linux.ErrNoTables)
		})
	}
}

func TestOpenIgnoresOtherVMCoreInfos(t *testing.T) {
	for name, change := range map[string]func(b *booted, info string) string{
		"another release": func(_ *booted, info string) string { return strings.Replace(info, "6.1.0", "6.9.0", 1) },
		"no tables":       func(*booted, string) string { return "OSRELEASE=6.9.0\n" },
		"own addresses": func(b *booted, info string) string {
			free := b.symbol("free_page")
			b.Write(free, b.Bytes(b.table("kallsyms_offsets"), 256))
			return strings.Replace(info, fmt.Sprintf("%x", b.table("kallsyms_offsets")), fmt.Sprintf("%x", free), 1)
		},
	} {
		t.Run(name, func(t *testing.T) {
			g := linuxtest.New(linuxtest.Options{})
			g.Variable("free_page", make([]byte, state.PageBytes))
			b := boot(t, g)
			other := b.Allocate(state.PageBytes)
			b.Write(other, []byte(change(b, string(b.info()))))
			b.PutUint64(b.symbol("init_top_pgt"), other) // an unused word that is searched before the real pointer
			k, err := linux.Open(b, b.registers)
			require.NoError(t, err)
			require.Equal(t, "6.1.0-test", k.Release)

			b.PutUint64(b.symbol("vmcoreinfo_data"), 0)
			_, err = linux.Open(b, b.registers)
			require.Error(t, err, "it is not accepted even when it is alone")
		})
	}
}

func TestOpenSurvivesTheExitOfTheProcess(t *testing.T) {
	b := boot(t, linuxtest.New(linuxtest.Options{}))
	table := state.Frame(b.registers.CR3 / state.PageBytes)
	m := &volatile{guest: b.Guest, before: func(f state.Frame) error {
		if f != table {
			clear(b.Memory[table*state.PageBytes:][:state.PageBytes])
		}
		return nil
	}}
	_, err := linux.Open(m, b.registers)
	require.NoError(t, err)
}

func TestOpenWithAnAbsentPage(t *testing.T) {
	absent := errors.New("absent")
	g := linuxtest.New(linuxtest.Options{})
	free := g.Variable("free_pages", make([]byte, 2*state.PageBytes)) + state.PageBytes
	b := boot(t, g)
	openWithout := func(address uint64) error {
		_, err := linux.Open(&volatile{guest: g, before: func(f state.Frame) error {
			if f == state.Frame(g.Physical(address)/state.PageBytes) {
				return absent
			}
			return nil
		}}, b.registers)
		return err
	}
	require.NoError(t, openWithout(free))
	require.ErrorIs(t, openWithout(b.symbol("vmcoreinfo_data")), absent)
	require.ErrorIs(t, openWithout(b.symbol("__start_BTF")), absent)
}

func TestOpenAnnouncesItsReads(t *testing.T) {
	g := linuxtest.New(linuxtest.Options{})
	pointers := g.Variable("pointers", make([]byte, 8*1100))
	for i := range uint64(1100) {
		if i >= 1024 {
			g.Map(g.Virtual(i*state.PageBytes), i*state.PageBytes, state.PageBytes) // absent frames
		}
		g.PutUint64(pointers+8*i, g.Virtual(i*state.PageBytes))
	}
	m, single := &volatile{guest: g}, 0
	m.before = func(f state.Frame) error {
		if !m.announced[f] {
			single++
		}
		return nil
	}
	_, err := linux.Open(m, g.Boot())
	require.NoError(t, err)
	require.Equal(t, 1024, m.largest)
	require.Less(t, single, 25)
}

// FuzzOpen overwrites bytes in the pages that Open and Module read. Each five bytes of input are a page, an offset and two new bytes.
func FuzzOpen(f *testing.F) {
	g := linuxtest.New(linuxtest.Options{Isolation: true})
	declareSymbols(g)
	declareTypes(g)
	declareModules(g)
	registers := g.Boot()
	var pages [][]byte
	seen := map[state.Frame]bool{}
	recorder := &volatile{guest: g, before: func(frame state.Frame) error {
		if page, _ := g.Page(frame); !seen[frame] && len(bytes.Trim(page, "\x00")) > 0 {
			seen[frame], pages = true, append(pages, page)
		}
		return nil
	}}
	intact, err := linux.Open(recorder, registers)
	require.NoError(f, err)
	_, err = intact.Module(recorder, "driver")
	require.NoError(f, err)
	for i, page := range pages {
		used := len(bytes.TrimRight(page, "\x00"))
		for _, at := range []int{0, used / 4, used / 2, used - 2} {
			f.Add([]byte{byte(i), byte(at), byte(at >> 8), 0xff, 0x7f})
		}
	}
	f.Fuzz(func(t *testing.T, edits []byte) {
		for ; len(edits) >= 5; edits = edits[5:] {
			at := pages[int(edits[0])%len(pages)][(int(edits[1])|int(edits[2])<<8)%state.PageBytes:]
			defer copy(at, bytes.Clone(at[:min(2, len(at))]))
			copy(at, edits[3:5])
		}
		k, err := linux.Open(g, registers)
		if err != nil {
			return
		}
		require.Equal(t, []uint64{registers.LSTAR}, k.Symbols("entry_SYSCALL_64"))
		for _, r := range k.Function("clock_read") {
			require.Less(t, r.Start, r.End)
			text, _ := k.Space(g).String(r.Start, 100)
			require.LessOrEqual(t, len(text), 100)
		}
		if module, err := k.Module(g, "driver"); err == nil {
			k = module
		}
		for _, c := range fieldCases {
			if offset, size, err := k.Field(c.name, c.path); err == nil {
				_, whole, err := k.Field(c.name, "")
				require.NoError(t, err)
				require.LessOrEqual(t, offset+size, whole)
			}
		}
	})
}
