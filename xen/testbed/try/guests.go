package try

import (
	"context"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/hypervisor"
)

const (
	vcpus         = 2
	smallGuestMiB = 512
	diskBytes     = 8 << 20 // every copy is a real file
	recoveryHost  = "c"

	backupDestination = "nas" // all hosts have it
)

// Guest describes a simulated guest. It has only a few pages of real memory.
type Guest struct {
	Name      string
	MemoryMiB uint64

	host     string
	level    string        // empty: it is not protected
	disk     string        // the path of its image; empty: it has none
	recovery bool          // it has a recovery copy
	interval time.Duration // between the requests of its client; 0: it has none
}

// standardGuests have no unprotected one on a, because a drill refuses to reset a host with such a guest.
var standardGuests = []Guest{
	{Name: "db", MemoryMiB: 8192, host: "a", level: "ft", interval: 500 * time.Millisecond},
	{Name: "files", MemoryMiB: 4096, host: "a", level: "ha", interval: time.Second, recovery: true},
	{Name: "mail", MemoryMiB: 4096, host: "b", level: "restart", interval: 2 * time.Second},
	{Name: "web", MemoryMiB: 2048, host: "b", interval: 2 * time.Second},
	{Name: "wiki", MemoryMiB: 1024, host: "b", interval: 2 * time.Second},
}

// writesToDisk reports whether a guest stores each request. The unprotected ones only answer, because a guest of package memory
// reaches its disk through the daemon.
func writesToDisk(name string) bool {
	return slices.ContainsFunc(standardGuests, func(g Guest) bool { return g.Name == name && g.level != "" })
}

// smallGuests returns n guests without disks and clients.
func smallGuests(n int) (guests []Guest) {
	for i := range n {
		g := Guest{Name: fmt.Sprintf("app-%03d", i+1), MemoryMiB: smallGuestMiB, host: []string{"a", "b"}[i%2], level: "ha"}
		switch {
		case i%25 == 0:
			g.level = "ft"
		case i%3 == 0:
			g.level = "restart"
		}
		guests = append(guests, g)
	}
	return guests
}

func (g Guest) config() string {
	config := fmt.Sprintf("name = %q\ntype = \"pvh\"\nmemory = %d\nvcpus = %d\n", g.Name, g.MemoryMiB, vcpus)
	if g.disk != "" {
		config += fmt.Sprintf("disk = [ \"%s,raw,xvda,rw\" ]\n", g.disk)
	}
	return config
}

func (g Guest) traits() hypervisor.Traits {
	id := sha256.Sum256([]byte(g.Name))
	return hypervisor.Traits{UUID: fmt.Sprintf("%x-0000-4000-8000-%x", id[:4], id[4:10]), Memory: g.MemoryMiB << 20}
}

// StartUnmanaged gives this host the configuration of a guest without a disk, and starts it as "xl create" does.
// The pool does not protect it.
func (m *Member) StartUnmanaged(g Guest) error {
	if m.host == nil {
		return fmt.Errorf("%s is the witness, and runs no guests", m.name)
	}
	if !strings.Contains(g.Name, "/") { // a domain may have such a name, but a file cannot
		if err := os.WriteFile(filepath.Join(m.folder, g.Name+".cfg"), []byte(g.config()), 0o600); err != nil {
			return err
		}
	}
	return m.host.startUnmanaged(g)
}

// populate starts the guests and their clients.
func (p *Pool) populate(ctx context.Context) error {
	for name, site := range map[string]string{"a": "main", "b": "main", recoveryHost: "remote"} {
		set := &v1.Set{Name: name, Policy: map[string]string{"site": site}}
		if err := p.Member("a").Do(ctx, &v1.DoRequest{Order: &v1.DoRequest_Set{Set: set}}); err != nil {
			return fmt.Errorf("set the site of %s: %w", name, err)
		}
	}
	p.setBootTime(time.Millisecond) // nobody should wait for the first boot
	protected := 0
	for _, g := range standardGuests {
		if g.level != "" {
			protected++
		}
	}
	small := smallGuests(p.options.VMs - protected)
	group, groupCtx := errgroup.WithContext(ctx)
	group.SetLimit(8)
	for _, g := range slices.Concat(standardGuests, small) {
		group.Go(func() error {
			if err := p.startGuest(groupCtx, g); err != nil {
				return fmt.Errorf("start the guest %s: %w", g.Name, err)
			}
			return nil
		})
	}
	if err := group.Wait(); err != nil {
		return err
	}
	p.startClients()
	err := p.awaitRedundant(ctx, protected+len(small))
	p.setBootTime(p.options.BootTime)
	return err
}

func (p *Pool) setBootTime(d time.Duration) {
	for _, m := range p.members {
		if m.host != nil {
			m.host.BootFromDisk(d)
		}
	}
}

func (p *Pool) startGuest(ctx context.Context, g Guest) error {
	m := p.Member(g.host)
	if g.level == "" {
		return m.StartUnmanaged(g)
	}
	if writesToDisk(g.Name) {
		g.disk = filepath.Join(m.folder, g.Name+".img")
		if err := os.WriteFile(g.disk, make([]byte, diskBytes), 0o600); err != nil {
			return err
		}
	}
	second := map[string]string{"a": "b", "b": "a"}[g.host]
	protect := &v1.Protect{Vm: g.Name, Level: g.level, Config: g.config(), Second: second, Boot: true}
	if err := m.Do(ctx, &v1.DoRequest{Order: &v1.DoRequest_Protect{Protect: protect}}); err != nil || !g.recovery {
		return err
	}
	return m.Do(ctx, &v1.DoRequest{Order: &v1.DoRequest_AddRecovery{AddRecovery: &v1.AddRecovery{Vm: g.Name, On: recoveryHost}}})
}
