package probe

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"math/bits"
	"os"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// The readings of the interfaces for which Windows shares a page with the hypervisor. The probe uses them on CPU 0. Registers and
// layouts are those of Hyper-V's Top Level Functional Specification.
const (
	// TSCPage is the time by the reference TSC page. Xen marks the page as invalid on a host without an invariant TSC, and Windows then
	// reads the reference counter. That reading has the name InvalidTSCPage.
	TSCPage        = "reference TSC page"
	InvalidTSCPage = "reference counter, in place of an invalid TSC page"
	// SyntheticTimer advances by one period with each message of a periodic timer. A tick that is fetched late is lost.
	SyntheticTimer = "synthetic timer"
	// VPAssist is how long Xen took to mark the end of an interrupt in the VP assist page. It is missing if Xen did not.
	VPAssist = "VP assist"
)

const (
	msrTSCPage      = 0x40000021
	msrICR          = 0x40000071 // the APIC's interrupt command register
	msrVPAssistPage = 0x40000073
	msrSynICControl = 0x40000080
	msrMessagePage  = 0x40000083
	msrSource0      = 0x40000090 // the first synthetic interrupt source
	msrTimerConfig  = 0x400000b0
	msrTimerCount   = 0x400000b1

	enable = 1 // in each register that has such a bit

	referenceUnit = 100 * time.Nanosecond
)

func writeMSR(number int64, value uint64) error {
	f, err := os.OpenFile(msrFile, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	if _, err := f.WriteAt(binary.LittleEndian.AppendUint64(nil, value), number); err != nil {
		return fmt.Errorf("writing MSR %#x: %w", number, err)
	}
	return nil
}

// sharedPage is a page that Xen writes to at any time.
type sharedPage [pageSize / 8]atomic.Uint64

// sharePage gives Xen a new page for good, by writing its address to a register.
func sharePage(msr int64) (*sharedPage, error) {
	// Linux would otherwise move even a locked page to another frame.
	if err := os.WriteFile("/proc/sys/vm/compact_unevictable_allowed", []byte("0"), 0); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	memory, err := unix.Mmap(-1, 0, pageSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED|unix.MAP_ANONYMOUS|unix.MAP_LOCKED)
	if err != nil {
		return nil, fmt.Errorf("mapping a locked page: %w", err)
	}
	page := (*sharedPage)(unsafe.Pointer(&memory[0]))
	last := &page[len(page)-1]
	last.Store(1)
	entry, err := readWord("/proc/self/pagemap", int64(uintptr(unsafe.Pointer(page))/pageSize*8))
	if err != nil {
		return nil, err
	}
	frame, err := frameOf(entry)
	if err != nil {
		return nil, err
	}
	if err := writeMSR(msr, frame*pageSize|enable); err != nil {
		return nil, err
	}
	if last.Load() != 0 { // Xen clears each page that it accepts
		return nil, fmt.Errorf("the hypervisor has not accepted frame %#x in MSR %#x", frame, msr)
	}
	return page, nil
}

// frameOf decodes an entry of Linux's pagemap.
func frameOf(entry uint64) (uint64, error) {
	const present, frameBits = 1 << 63, 1<<55 - 1
	if entry&present == 0 || entry&frameBits == 0 {
		return 0, fmt.Errorf("the entry %#x of /proc/self/pagemap has no frame, which only root may see", entry)
	}
	return entry & frameBits, nil
}

var (
	tscPage      = sync.OnceValues(func() (*sharedPage, error) { return sharePage(msrTSCPage) })
	vpAssistPage = sync.OnceValues(func() (*sharedPage, error) { return sharePage(msrVPAssistPage) })
	timerTicks   = sync.OnceValues(startTimer)
)

// readReferenceTime adds the TSC page and the synthetic timer to the clocks. Its first call sets them up. It needs the groups
// reference_tsc, synic and stimer.
func readReferenceTime() (map[string]time.Duration, error) {
	page, err := tscPage()
	ticks, failure := timerTicks()
	if err := cmp.Or(err, failure); err != nil {
		return nil, err
	}
	clocks, err := readClocks(false)
	if err != nil {
		return nil, err
	}
	clocks[SyntheticTimer] = time.Duration(ticks.Load()) * timerPeriod
	now, valid, err := page.referenceTime(func() (uint64, error) { return readMSR(msrTSC) })
	if valid {
		clocks[TSCPage] = now
	} else {
		clocks[InvalidTSCPage] = clocks[ReferenceCounter]
	}
	return clocks, err
}

// referenceTime converts the TSC by a reference TSC page. Its sequence number changes with its content, and is 0 if that is not valid.
func (p *sharedPage) referenceTime(readTSC func() (uint64, error)) (now time.Duration, valid bool, err error) {
	sequence, scale, offset := &p[0], &p[1], &p[2]
	for {
		before := uint32(sequence.Load())
		if before == 0 {
			return 0, false, nil
		}
		tsc, err := readTSC()
		if err != nil {
			return 0, false, err
		}
		units, _ := bits.Mul64(tsc, scale.Load())
		if units += offset.Load(); uint32(sequence.Load()) == before {
			return time.Duration(units) * referenceUnit, true, nil
		}
	}
}

// timerPeriod is that of Windows' clock interrupt.
const timerPeriod = time.Second / 64

// startTimer starts a periodic synthetic timer, and counts its messages from then on. Linux has no handler for its interrupt, so that is
// masked, and the message page is polled.
func startTimer() (*atomic.Int64, error) {
	const (
		source         = 1
		masked, vector = 1 << 16, 0xf3
		periodic       = 1 << 1
		messageBytes   = 256
		timerExpired   = 0x80000010 // a message's type; 0 frees its slot
	)
	page, err := sharePage(msrMessagePage) // before the timer can expire
	if err != nil {
		return nil, err
	}
	for _, w := range [][2]uint64{
		{msrSynICControl, enable},
		{msrSource0 + source, masked | vector},
		{msrTimerCount, uint64(timerPeriod / referenceUnit)},
		{msrTimerConfig, source<<16 | periodic | enable},
	} {
		if err := writeMSR(int64(w[0]), w[1]); err != nil {
			return nil, err
		}
	}
	ticks, header := &atomic.Int64{}, &page[source*messageBytes/8]
	go func() {
		for range time.Tick(timerPeriod / 2) {
			if uint32(header.Load()) == timerExpired {
				header.Store(0)
				ticks.Add(1)
			}
		}
	}()
	return ticks, nil
}

// checkVPAssist finds out whether Xen keeps the VP assist page up to date. Only its first call sets the page up.
//
// Xen sets the page's first field when it delivers an interrupt, and clears it if the guest ends the interrupt in the APIC, as Linux does.
// A program runs only between interrupts, so it sees no more than that a mark which it left in the field is gone.
func checkVPAssist() (map[string]time.Duration, error) {
	const (
		mark               = 2 // not the bit that allows the guest to skip the end of an interrupt
		toSelf, reschedule = 1 << 18, 0xfd
		limit              = 5 * time.Second
	)
	page, err := vpAssistPage()
	if err != nil {
		return nil, err
	}
	page[0].Store(mark)
	began := time.Now()
	if err := writeMSR(msrICR, toSelf|reschedule); err != nil { // Linux takes that interrupt at any time
		return nil, err
	}
	for ; page[0].Load() != 0; time.Sleep(time.Millisecond) {
		if time.Since(began) > limit {
			return nil, nil
		}
	}
	return map[string]time.Duration{VPAssist: time.Since(began)}, nil
}
