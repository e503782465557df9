package machine

import (
	"errors"
	"fmt"
	"path/filepath"
	"runtime"
	"strings"

	"holdfast/xen/lab/agent"
)

// cpu is the processor that is emulated. SMAP crashes a PV dom0, RDTSCP breaks PVH guests, and AVX silently corrupts
// dom0's registers as soon as a guest runs. "lab check" therefore repeats computations in dom0 while a guest serves: with "max,-smap,-rdtscp"
// 99 of 470 were wrong, and the host looked well otherwise.
const cpu = "qemu64,+svm,+npt,-rdtscp,+ssse3,+sse4.1,+sse4.2,+popcnt,+aes"

// asHardware is what a machine with several processors has beside that. It is there to be like hardware, where TLS chooses AES-GCM.
const asHardware = ",+pclmulqdq"

// withAVX is added for Config.AVX. With AVX2, TLS would use code that is slow to emulate.
const withAVX = ",+xsave,+xsaveopt,+avx"

// xenOptions fit the hypervisor to an emulator, which forgets all that it knows of addresses at each change between domains.
const xenOptions = "console=com1 com1=115200,8n1" +
	" loglvl=warning guest_loglvl=warning" + // at info every context save prints to the serial line, for milliseconds
	" sched_ratelimit_us=20000" + // a domain runs for 20 ms, not 1, before another one takes its place
	" timer_slop=10000000" + // timers strike every 10 ms at most: at their own rate they take half of the processor
	" spec-ctrl=no,eager-fpu" + // nothing speculates here, and a lazy change of registers costs a trap
	" watchdog watchdog_timeout=3" + // shared storage demands it, although the emulator has no counters that would raise the NMI
	" bootscrub=0" // the emulator's memory is blank, and takes no room until it is touched

// The options of the kernel: of dom0, and of a machine without Xen.
const (
	// The kernel would distrust the emulated counter after a saved state goes on. Then each look at the clock is a call of 95 µs, which no real host makes.
	dom0Options    = "console=hvc0 loglevel=4 holdfast.role=host tsc=nowatchdog " + agent.LeanKernel
	witnessOptions = "console=ttyS0 loglevel=4 holdfast.role=witness " + agent.LeanKernel
)

// maxSocket is the longest address of a unix socket in bytes, less one for its end.
const maxSocket = 107

// ErrConfig is returned for a Config that cannot be.
var ErrConfig = errors.New("machine: bad configuration")

// Disk is one of a machine's disks, seen by the host as a virtio block device with the name as serial number.
type Disk struct {
	Name string
	// Path of a raw image.
	Path string
	// Socket of a server that has the disk, as a network block device (package disk); empty for a disk that the emulator
	// has itself. A saved state fits both.
	Socket string
	// ReadOnly is true for a disk that several machines share.
	ReadOnly bool
}

// Config describes a machine.
type Config struct {
	// Name of the host, short: a, b, c.
	Name string
	// Dir holds the machine's sockets and files; its path is short, because those of sockets are limited.
	Dir string
	// QEMU is the emulator; empty for qemu-system-x86_64 from the path.
	QEMU string
	// Xen, Kernel and Initrd are the files to boot. A machine without Xen is a witness: its kernel runs on the hardware, and it is on
	// the management network only.
	Xen, Kernel, Initrd string
	// Root is the label of the root file system, and the name of its disk; empty for a machine that stays in its Initrd.
	Root string
	// Memory of the machine and of dom0 in MiB. What is left is for guests and the hypervisor; a witness has neither.
	Memory, Dom0Memory int
	// Processors of the machine; 0: one. If the computer has fewer, dom0 gets only the first.
	Processors int
	// AVX gives them that extension. QEMU must then be that of image.BuildAVXEmulator.
	AVX   bool
	Disks []Disk
	// Network is true when a switch listens at the NICs' sockets; otherwise the cards are there and lead nowhere.
	Network bool
	// State to continue; nil for a cold start.
	State *State
}

// leastWitness is the memory in MiB that a kernel without Xen and its first processes need.
const leastWitness = 96

// witness reports whether the machine has no hypervisor.
func (c *Config) witness() bool { return c.Xen == "" }

func (c *Config) processors() int { return max(c.Processors, 1) }

// nics returns the names of the machine's network cards.
func (c *Config) nics() []string {
	if c.witness() {
		return agent.NICs()[:1]
	}
	return agent.NICs()
}

func (c *Config) validate() error {
	switch {
	case c.Name == "" || strings.ContainsAny(c.Name, "/, ="):
		return fmt.Errorf("%w: name %q", ErrConfig, c.Name)
	case c.witness() && c.Memory < leastWitness:
		return fmt.Errorf("%w: %d MiB: a witness needs %d", ErrConfig, c.Memory, leastWitness)
	case !c.witness() && (c.Dom0Memory < 512 || c.Memory < c.Dom0Memory+256):
		return fmt.Errorf("%w: %d MiB, %d of it for dom0: dom0 needs 512, guests and hypervisor 256", ErrConfig, c.Memory, c.Dom0Memory)
	case len(c.Socket("console")) > maxSocket:
		return fmt.Errorf("%w: the folder's path %s is too long for sockets (at most %d bytes with their names)", ErrConfig, c.Dir, maxSocket)
	}
	for _, text := range append([]string{c.Dir, c.Xen, c.Kernel, c.Initrd}, c.diskPaths()...) {
		if strings.ContainsAny(text, ", ") {
			return fmt.Errorf("%w: QEMU cannot be told of the path %q: it holds a comma or a space", ErrConfig, text)
		}
	}
	return nil
}

func (c *Config) diskPaths() (out []string) {
	for _, d := range c.Disks {
		out = append(out, d.Path, d.Socket)
	}
	return out
}

// Socket returns the path of one of the machine's sockets: qmp, agent, console, or the name of a NIC.
func (c *Config) Socket(kind string) string { return filepath.Join(c.Dir, c.Name+"-"+kind+".sock") }

// Log returns the path of a file: console (what the machine printed) or qemu (what the emulator printed).
func (c *Config) Log(kind string) string { return filepath.Join(c.Dir, c.Name+"-"+kind+".log") }

// hardware returns the arguments that describe the machine, as far as a saved state depends on them.
func (c *Config) hardware() []string {
	model := cpu
	if c.processors() > 1 {
		model += asHardware
	}
	if c.AVX {
		model += withAVX
	}
	args := []string{
		"-nodefaults", "-no-user-config", "-display", "none",
		"-machine", "pc,accel=tcg", "-cpu", model, "-smp", fmt.Sprint(c.processors()), "-m", fmt.Sprint(c.Memory),
		// The agent's port, and the one that is kept for a console. QEMU would wait for 31, at each turn of its main loop.
		"-device", "virtio-serial-pci,max_ports=2", "-device", "virtserialport,chardev=agent,name=" + agent.Port,
		// A watchdog that is not served resets the machine, as hardware does.
		"-device", "i6300esb", "-action", "watchdog=reset",
	}
	for i, nic := range c.nics() {
		// Linux 6.12 can deadlock if a NIC goes down, as it does for its new address, while QEMU asks it to announce itself after a
		// restore. migration.announce-rounds=0 would prevent that too, but then QEMU crashes at the machine's next reset.
		args = append(args, "-device", fmt.Sprintf("virtio-net-pci,netdev=%s,mac=%s,romfile=,guest_announce=off", nic, agent.MAC(i)))
	}
	for _, d := range c.Disks {
		args = append(args, "-device", fmt.Sprintf("virtio-blk-pci,drive=%s,serial=%s,werror=report,rerror=report", d.Name, d.Name)) // QEMU would stop the machine
	}
	return args
}

// options returns the command lines of the hypervisor, if there is one, and of the kernel.
func (c *Config) options() (xen, kernel string) {
	root := ""
	if c.Root != "" {
		root = " root=LABEL=" + c.Root + " ro quiet net.ifnames=0"
	}
	if c.witness() {
		return "", witnessOptions + root
	}
	xen, kernel = fmt.Sprintf("%s dom0_mem=%dM,max:%dM", xenOptions, c.Dom0Memory, c.Dom0Memory), dom0Options+root
	if c.processors() > runtime.NumCPU() { // dom0's vCPUs would spend their time waiting for each other
		return xen + " dom0_max_vcpus=1 dom0_vcpus_pin", kernel + " holdfast.spare-cpus=yes"
	}
	return xen, kernel
}

// boots returns the arguments that name what the machine boots. The kernel is a module of the hypervisor, if there is one.
func (c *Config) boots() []string {
	xen, kernel := c.options()
	if c.witness() {
		return []string{"-kernel", c.Kernel, "-append", kernel, "-initrd", c.Initrd}
	}
	return []string{"-kernel", c.Xen, "-append", xen, "-initrd", c.Kernel + " " + kernel + "," + c.Initrd}
}

// args returns QEMU's arguments. A state to continue comes through the pipe that is file 3.
func (c *Config) args() []string {
	args := append(append(c.hardware(), c.boots()...),
		"-name", c.Name,
		"-chardev", "socket,id=console,path="+c.Socket("console")+",server=on,wait=off,logfile="+c.Log("console")+",logappend=on",
		"-serial", "chardev:console",
		"-chardev", "socket,id=agent,path="+c.Socket("agent")+",server=on,wait=off",
		"-qmp", "unix:"+c.Socket("qmp")+",server=on,wait=off",
	)
	for i, nic := range c.nics() {
		backend := fmt.Sprintf("hubport,hubid=%d", i) // leads nowhere
		if c.Network {
			backend = "stream,server=off,addr.type=unix,addr.path=" + c.Socket(nic)
		}
		args = append(args, "-netdev", backend+",id="+nic)
	}
	for _, d := range c.Disks {
		if d.Socket != "" {
			args = append(args, "-blockdev", "driver=nbd,node-name="+d.Name+",server.type=unix,server.path="+d.Socket+",discard=unmap")
			continue
		}
		how := ",discard=unmap"
		if d.ReadOnly {
			how = ",read-only=on"
		}
		args = append(args,
			"-blockdev", "driver=file,node-name="+d.Name+"-file,filename="+d.Path+how,
			"-blockdev", "driver=raw,node-name="+d.Name+",file="+d.Name+"-file"+how)
	}
	if c.State != nil {
		args = append(args, "-incoming", "fd:3")
	}
	return args
}
