package transparent

import (
	"holdfast/xen/dom0/gueststate/linux"
	"holdfast/xen/dom0/hypercall"
	"holdfast/xen/hypervisor/state"
)

// Xen is what the package asks of the hypervisor, apart from mappings: hypercall.Xen.
type Xen interface {
	Info(d hypercall.Domain) (hypercall.Info, error)
	Param(d hypercall.Domain, index uint32) (uint64, error)
	Policy(d hypercall.Domain) (hypercall.Policy, error)
	Ports(d hypercall.Domain, list []hypercall.Port) ([]hypercall.Port, error)
	ContextSize(d hypercall.Domain) (int, error)
	Context(d hypercall.Domain, buffer []byte) (int, error)
	SetContext(d hypercall.Domain, context []byte) error
	Pause(d hypercall.Domain) error
	Unpause(d hypercall.Domain) error
	MapSharedInfo(d hypercall.Domain, at state.Frame) error
	MapGrantFrame(d hypercall.Domain, index int, at state.Frame) error
}

// Store is what it asks of xenstore: xenstore.Store.
type Store interface {
	Read(path string) (string, error)
	Write(path, value string) error
	Remove(path string) error
	List(path string) ([]string, error)
	Watch(path string, call func(path string)) (end func() error, err error)
}

// domainMemory is a domain's memory: mappings. A page stays valid until close.
type domainMemory interface {
	linux.Memory
	mapped() int
	close() error
}
