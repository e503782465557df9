package service

import "time"

// The further TCP ports of a probe guest, which also checks itself. Its registers on Port are on disk.
const (
	// ControlPort takes a command in each line, and answers with one line of JSON that has at least the fields of Health.
	ControlPort = 7001
	// EchoPort returns every byte that it receives.
	EchoPort = 7002
	// DownloadPort takes any eight bytes, and then sends data until it gets another byte.
	DownloadPort = 7003
	// MemoryPort is like Port, with registers that are only in memory.
	MemoryPort = 7005
	// TokenPort answers each byte with a random token: eight bytes in network order.
	TokenPort = 7006
)

// Health is what a probe guest has found out about itself.
type Health struct {
	// Boot is the kernel's boot id, and Release its version.
	Boot, Release string
	// The clocks CLOCK_MONOTONIC and CLOCK_REALTIME.
	Monotonic, Realtime time.Duration
	// Registers names the kinds that it checks, such as AVX.
	Registers []string
	// Tokens are the last few of TokenPort.
	Tokens []uint64
	// Work is how much the command has done, if it was a benchmark.
	Work int64
	// Failures are I/O errors and wrong data since the boot. Each ends the check that met it.
	Failures []string
}
