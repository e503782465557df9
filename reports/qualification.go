package reports

// Qualification is what a run on users' own hosts adds to its report. It has no secrets, addresses or serial numbers.
type Qualification struct {
	Hosts []Machine `json:"hosts"` // the one with the clients first
	Guest []Fact    `json:"guest"`
	Costs []Cost    `json:"costs,omitempty"` // for each type of guest, level none first
	// Resets is how the second host was reset: PowerCut, KernelReset, or empty if it was not.
	Resets string `json:"resets,omitempty"`
}

// The ways to reset a host. Only a power cut shows whether its disks keep flushed writes.
const (
	PowerCut    = "power-cut"
	KernelReset = "kernel"
)

// Machine is the hardware and software of a host. All hosts of a run have the same facts in the same order.
type Machine struct {
	Name  string `json:"name"`
	Facts []Fact `json:"facts"`
}

// Fact is one property of a machine, for people. Value is empty if it is not known.
type Fact struct {
	Name  string `json:"name"`
	Value string `json:"value"`
}

// Cost is what a guest achieved at a level, in benchmarks of two seconds each.
type Cost struct {
	Guest  string `json:"guest"` // pvh or hvm
	Level  string `json:"level"`
	Method string `json:"checkpoint_method,omitempty"`

	CompressBytesPerSecond float64 `json:"compress_bytes_per_second"` // of text, on one vCPU
	DownloadBytesPerSecond float64 `json:"download_bytes_per_second"` // over one TCP connection
	RoundTripNS            int64   `json:"round_trip_ns"`             // the median
	FlushesPerSecond       float64 `json:"flushes_per_second"`        // writes of 4 KiB, one at a time
}
