package transparent

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// The layouts of the model's struct module and struct mod_kallsyms.
const (
	moduleLink, moduleNameAt, moduleSymbols, moduleBytes = 8, 24, 96, 128
	symbolsCount, symbolsNames                           = 8, 16
)

func (g *guest) declareModuleTypes() {
	u32, u64 := g.Int(4), g.Int(8)
	symbols := g.Struct("mod_kallsyms", 32, member("symtab", 0, u64), member("num_symtab", symbolsCount, u32), member("strtab", symbolsNames, u64))
	g.Struct("module", moduleBytes, member("state", 0, u32), member("list", moduleLink, g.Struct("", 16, member("next", 0, u64))),
		member("name", moduleNameAt, g.Array(g.Int(1), 56)), member("core_kallsyms", moduleSymbols, symbols))
}

// loadModule returns a new struct module, and the address of its last variable.
func (g *guest) loadModule(name string, variables ...string) (module, last uint64) {
	module = g.Allocate(moduleBytes)
	symbols, names := g.Allocate(24*(len(variables)+1)), "\x00"
	for i, variable := range variables {
		last = g.Allocate(8)
		symbol := symbols + 24*uint64(i+1)
		g.PutUint32(symbol, uint32(len(names)))
		g.PutUint64(symbol+8, last)
		names += variable + "\x00"
	}
	g.Write(module+moduleNameAt, []byte(name))
	g.PutUint64(module+moduleSymbols, symbols)
	g.PutUint32(module+moduleSymbols+symbolsCount, uint32(len(variables)+1))
	g.PutUint64(module+moduleSymbols+symbolsNames, g.newString(names))
	g.PutUint64(module+moduleLink, g.get(g.at["modules"]))
	g.put("modules", module+moduleLink)
	g.sendUevent()
	return module, last
}

func (g *guest) sendUevent() { g.put("uevent_seqnum", g.get(g.at["uevent_seqnum"])+1) }

// xenWDT is Linux' driver. Its state is the argument of the hypercall: a timer's number and a timeout.
type xenWDT struct {
	*guest
	module, state uint64
}

// loadWatchdog loads it between two other modules, unless it is built in.
func (g *guest) loadWatchdog() xenWDT {
	if g.builtInWatchdog {
		return xenWDT{guest: g, state: g.at["wdt"]}
	}
	g.loadModule("softdog", "wdt")
	module, state := g.loadModule("xen_wdt", "wdt_expires", "wdt")
	g.loadModule("ext4")
	return xenWDT{g, module, state}
}

func (w xenWDT) call(seconds uint32) (uint32, unix.Errno) {
	w.PutUint32(w.state+4, seconds)
	return w.xen.watchdogOp(w.Bytes(w.state, 8))
}

func (w xenWDT) start(t *testing.T) (timer uint32) {
	timer, errno := w.call(60)
	require.Zero(t, errno, "start")
	w.PutUint32(w.state, timer)
	return timer
}

func (w xenWDT) ping(t *testing.T) {
	_, errno := w.call(60)
	require.Zero(t, errno, "ping")
}

func (w xenWDT) stop(t *testing.T) {
	_, errno := w.call(0)
	require.Zero(t, errno, "stop")
	w.PutUint32(w.state, 0)
}

func TestWatchdogSurvivesFailovers(t *testing.T) {
	for name, o := range map[string]options{"module": {}, "built in": {builtInWatchdog: true}} {
		for timer, when := range map[uint32]string{1: "before the first", 2: "after the first"} {
			t.Run(name+", started "+when, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					g := boot(o)
					if timer == 2 {
						protect(t, g).failover(t)
						newConsumers(g).drain(t)
					}
					p := protect(t, g)
					require.NoError(t, p.snapshot())
					w := g.loadWatchdog()
					require.NoError(t, p.snapshot())
					require.Equal(t, timer, w.start(t))
					for range 3 {
						p.failover(t)
						newConsumers(g).drain(t)
						w.ping(t)
						w.stop(t)
						p = protect(t, g)
						require.NoError(t, p.snapshot())
						w.start(t)
					}
					w.stop(t)
					p.failover(t)
					w.start(t)
				})
			})
		}
	}
}

func TestNoCheckpointWhileTheWatchdogStartsOrStops(t *testing.T) {
	g := boot(options{})
	p, w := protect(t, g), g.loadWatchdog()
	timer, _ := w.call(60)
	require.ErrorIs(t, p.snapshot(), ErrBusy)
	w.PutUint32(w.state, timer)
	require.NoError(t, p.snapshot())
	w.call(0)
	require.ErrorIs(t, p.snapshot(), ErrBusy)
	w.PutUint32(w.state, 0)
	require.NoError(t, p.snapshot())
}

func TestUnloadedWatchdogIsNotRead(t *testing.T) {
	g := boot(options{})
	p, w := protect(t, g), g.loadWatchdog()
	require.NoError(t, p.snapshot())
	g.PutUint32(w.module, 2) // MODULE_STATE_GOING
	g.sendUevent()
	require.NoError(t, p.snapshot())
	g.Write(w.state, []byte("reused!!"))
	require.NoError(t, p.snapshot())
}

func TestUnreadableWatchdogIsRefused(t *testing.T) {
	for want, damage := range map[string]func(*guest){
		"has no symbol wdt":    func(g *guest) { g.loadModule("xen_wdt", "other") },
		"watchdog has timer 3": func(g *guest) { g.Write(g.loadWatchdog().state, words(3, 60)) },
		"more than 4096 modules": func(g *guest) {
			module, _ := g.loadModule("loop")
			g.PutUint64(module+moduleLink, module+moduleLink)
		},
	} {
		g := boot(options{})
		p := protect(t, g)
		damage(g)
		for range 2 {
			err := p.snapshot()
			require.ErrorContains(t, err, want)
			require.NotErrorIs(t, err, ErrBusy)
		}
	}
}
