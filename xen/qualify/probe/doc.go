// Package probe runs in a guest, and finds out whether that noticed a checkpoint or a failover. "holdfast qualify" boots it as the
// program holdfast-probe, and the lab as a part of its own guest.
//
// On every CPU it watches the clocks and timers, and holds patterns in the general and vector registers. It verifies patterns in its
// memory and on its disk, keeps the kernel's log, and serves TCP streams. All state is in the guest's memory, so it fails over with the guest.
//
// On Port, each line is a command, and is answered with a Report as one line of JSON. With a number after the command, the report has
// the kernel's log from that line on.
//
//	report         changes nothing
//	load, rest     start and stop the continuous checks of memory and disk
//	hold, release  start and stop those of the registers, which take a quarter of each CPU
//	rewrite        changes every page of the memory's patterns
//	check          verifies all patterns, and waits until every CPU's timer has fired
//	watchdog       starts the watchdog, and pings it from then on
//	compress       is a benchmark, whose Work is bytes of text
//	flush          is a benchmark, whose Work is flushed writes of 4 KiB
//
// These fill in Report.Hardware. They need an HVM guest with Viridian, and the kernel option iomem=relaxed:
//
//	clocks          reads its hardware clocks
//	pm-timer        also reads the ACPI PM timer; not for use after a failover
//	reference-time  also uses the reference TSC page and a periodic synthetic timer
//	vp-assist       also checks that Xen writes to the VP assist page
//
// EchoPort returns every byte that it receives. On DownloadPort and UploadPort the client first sends the seed of a Transfer, as eight
// bytes in network order. A download then runs until the client sends another byte. An upload gets no answer but TCP's ACKs.
package probe

import (
	"time"

	"holdfast/xen/qualify/service"
)

// The TCP ports of the probe.
const (
	Port         = service.ControlPort
	EchoPort     = service.EchoPort
	DownloadPort = service.DownloadPort
	UploadPort   = 7004
)

// Report is what the guest knows about itself.
type Report struct {
	service.Health
	// Raw is CLOCK_MONOTONIC_RAW.
	Raw time.Duration
	// ClockSource is the kernel's present one.
	ClockSource string
	// Hardware has the readings of a command of hardwareCommands, by their names.
	Hardware map[string]time.Duration
	// Steal is the steal time of all CPUs in /proc/stat.
	Steal time.Duration
	// CPUs has the result of each CPU's clock watcher.
	CPUs []Watch
	// NICQueues and DiskQueues count the queues of eth0 and xvda.
	NICQueues, DiskQueues int
	// DiskReads and DiskWrites count the completed requests of the disk load.
	DiskReads, DiskWrites int64
	// RegisterChecks counts how often a CPU's registers were compared with their patterns.
	RegisterChecks int64
	// Transfers has, by its seed, the bytes that the guest has sent in each download, and verified in each upload.
	Transfers map[uint64]int64
	// LogLines counts the lines of the kernel's log since the boot. Log has those that were asked for.
	LogLines int
	Log      []string
}

// Watch is what one CPU saw of the monotonic clock since the boot.
type Watch struct {
	Readings int64
	// StepsBack counts readings that were below an earlier one on any CPU.
	StepsBack int64
	// Standstills counts runs of standstillReadings equal readings.
	Standstills int64
	// The largest steps between two readings.
	LargestBack, LargestForward time.Duration
}
