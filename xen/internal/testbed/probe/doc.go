// Package probe runs in a guest of the lab, and tells a test whether the guest noticed a checkpoint or a failover.
//
// It watches the clocks on every CPU, keeps the kernel's log, verifies what it reads from its disk, and echoes bulk TCP traffic.
// All state is in the guest's memory, so it fails over with the guest. The probe only records: the test judges.
//
// On Port, each line is a command, and is answered with a Report as one line of JSON:
//
//	report [N]   changes nothing; the report has the kernel's log from line N on, or no lines without N
//	load [N]     also starts the disk load
//	rest [N]     also stops it
//	hold [N]     also starts a thread that keeps a pattern in an AVX register, and takes most of a CPU
//	release [N]  also ends that thread
//	clocks [N]   also reads the hardware clocks of an HVM guest with Viridian, which needs the kernel option iomem=relaxed
//	pm-timer [N] the same, with the ACPI PM timer; not for use after a failover
//
// EchoPort returns every byte that it receives. On DownloadPort and UploadPort the client first sends the seed of a Transfer, as eight
// bytes in network order. A download then runs until the client sends another byte. An upload gets no answer but TCP's ACKs.
package probe

import "time"

// The TCP ports of the probe.
const (
	Port         = 7001
	EchoPort     = 7002
	DownloadPort = 7003
	UploadPort   = 7004
)

// Report is what the guest knows about itself.
type Report struct {
	// Boot is the kernel's boot id, and Release its version.
	Boot, Release string
	// The clocks CLOCK_MONOTONIC, CLOCK_MONOTONIC_RAW and CLOCK_REALTIME.
	Monotonic, Raw, Realtime time.Duration
	// ClockSource is the kernel's present one.
	ClockSource string
	// Hardware has the readings of clocks and pm-timer, by their names.
	Hardware map[string]time.Duration
	// Steal is the steal time of all CPUs in /proc/stat.
	Steal time.Duration
	// CPUs has the result of each CPU's clock watcher.
	CPUs []Watch
	// NICQueues and DiskQueues count the queues of eth0 and xvda.
	NICQueues, DiskQueues int
	// DiskReads and DiskWrites count the completed requests of the disk load.
	DiskReads, DiskWrites int64
	// AVXChecks counts how often the held AVX register was compared with its pattern, and AVXChanges how often it differed.
	AVXChecks, AVXChanges int64
	// Transfers has, by its seed, the bytes that the guest has sent in each download, and verified in each upload.
	Transfers map[uint64]int64
	// Failures are I/O errors and wrong data. Each ends the part of the load that met it.
	Failures []string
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
