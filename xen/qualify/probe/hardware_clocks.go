package probe

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"os"
	"strconv"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// The clocks by which Windows can keep time.
const (
	ReferenceCounter = "reference counter" // only if Xen offers it
	TSC              = "TSC"
	HPET             = "HPET"
	PMTimer          = "ACPI PM timer" // wraps after 20 minutes
	RTC              = "RTC"           // since 1970, in whole seconds
)

// Model-specific registers, fields of ACPI's tables, and registers of the HPET.
const (
	msrTSC            = 0x10
	msrReferenceCount = 0x40000020 // Hyper-V's, in units of 100 ns
	msrTSCFrequency   = 0x40000022

	fadtTimerPort    = 76
	hpetTableAddress = 44

	hpetPeriod  = 0x04 // in femtoseconds
	hpetCounter = 0xf0
)

const (
	pmTimerHz = 3579545
	msrFile   = "/dev/cpu/0/msr"
)

// hardwareCommands return Report.Hardware. They need an HVM guest with Viridian, and the kernel option iomem=relaxed.
var hardwareCommands = map[string]func() (map[string]time.Duration, error){
	"clocks":   func() (map[string]time.Duration, error) { return readClocks(false) },
	"pm-timer": func() (map[string]time.Duration, error) { return readClocks(true) }, // not for use after a failover

	"reference-time": readReferenceTime,
	"vp-assist":      checkVPAssist,
}

// readClocks reads the clocks themselves, because Linux uses Xen's own. The PM timer is optional, because QEMU denies programs all I/O
// ports once Xen has restored their task register, which it marks as busy.
func readClocks(withPMTimer bool) (map[string]time.Duration, error) {
	readers := map[string]func() (seconds float64, err error){TSC: readTSC, HPET: readHPET, RTC: readRTC}
	if withPMTimer {
		readers[PMTimer] = readPMTimer
	}
	clocks := map[string]time.Duration{}
	if count, err := readMSR(msrReferenceCount); err == nil {
		clocks[ReferenceCounter] = time.Duration(count) * referenceUnit
	}
	for name, read := range readers {
		seconds, err := read()
		if err != nil {
			return nil, fmt.Errorf("reading the %s: %w", name, err)
		}
		clocks[name] = time.Duration(seconds * float64(time.Second))
	}
	return clocks, nil
}

// readWord returns the eight bytes at an offset of a file.
func readWord(name string, offset int64) (uint64, error) {
	f, err := os.Open(name)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	var word [8]byte
	_, err = f.ReadAt(word[:], offset)
	return binary.LittleEndian.Uint64(word[:]), err
}

func readMSR(number int64) (uint64, error) { return readWord(msrFile, number) }

func readTSC() (float64, error) {
	hz, err := readMSR(msrTSCFrequency)
	ticks, failure := readMSR(msrTSC)
	return float64(ticks) / float64(hz), cmp.Or(err, failure)
}

func readHPET() (float64, error) {
	address, err := readWord("/sys/firmware/acpi/tables/HPET", hpetTableAddress)
	if err != nil {
		return 0, err
	}
	memory, err := os.OpenFile("/dev/mem", os.O_RDONLY|os.O_SYNC, 0)
	if err != nil {
		return 0, err
	}
	defer memory.Close()
	page, err := unix.Mmap(int(memory.Fd()), int64(address), pageSize, unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		return 0, err
	}
	// A register must be read with one instruction.
	period := atomic.LoadUint32((*uint32)(unsafe.Pointer(&page[hpetPeriod])))
	ticks := atomic.LoadUint64((*uint64)(unsafe.Pointer(&page[hpetCounter])))
	return float64(ticks) * float64(period) / 1e15, unix.Munmap(page)
}

func readPMTimer() (float64, error) {
	port, err := readWord("/sys/firmware/acpi/tables/FACP", fadtTimerPort)
	if err != nil {
		return 0, err
	}
	ticks, err := readPort(uint16(port))
	return float64(ticks) / pmTimerHz, err
}

func readRTC() (float64, error) {
	return strconv.ParseFloat(readText("/sys/class/rtc/rtc0/since_epoch"), 64)
}
