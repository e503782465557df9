package hypervisor

// Lister is a Hypervisor that can list the domains of its host.
type Lister interface {
	// Domains returns the names of all guests' domains, whoever created them, in any order. dom0 and stub domains are left out.
	Domains() ([]string, error)
}
