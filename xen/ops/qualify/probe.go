package qualify

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/api"
	v1 "holdfast/xen/api/holdfast/v1"
	"holdfast/xen/core/node"
	"holdfast/xen/pool/settings"
)

// probe is a guest to create.
type probe struct {
	Name      string `json:"name"`
	Type      string `json:"type"`
	MemoryMiB uint32 `json:"memoryMiB"`
	VCPUs     uint32 `json:"vcpus"`
	Bridge    string `json:"bridge"`
	Second    string `json:"second"`
	Author    string `json:"author"`
}

const (
	diskBytes = 4 << 20
	// muteTime is longer than any run. The mute is removed with its guest.
	muteTime = 24 * time.Hour
)

// probeName returns a new one each time, because the events, metrics and faults of a guest must not be counted for the next.
func probeName(kind string) string {
	return node.ProbePrefix + kind + "-" + strings.ToLower(rand.Text()[:4])
}

var validBridge = regexp.MustCompile(`^[\w.-]{1,15}$`)

// config leaves the kernel's mitigations and KASLR, and Xen's tsc_mode, at their defaults. Page tables are isolated on any CPU.
func (p *probe) config(folder string) (string, error) {
	switch {
	case p.Type != "pvh" && p.Type != "hvm":
		return "", fmt.Errorf("a probe guest is of type pvh or hvm, not %q", p.Type)
	case !node.ProbeName.MatchString(p.Name):
		return "", fmt.Errorf("%q is not the name of a probe guest", p.Name)
	case !validBridge.MatchString(p.Bridge):
		return "", fmt.Errorf("%q is not the name of a bridge", p.Bridge)
	case p.MemoryMiB == 0 || p.VCPUs == 0:
		return "", errors.New("a probe guest needs memory and a vCPU")
	}
	config := fmt.Sprintf("name = %q\ntype = %q\nmemory = %d\nvcpus = %d\nkernel = %q\nramdisk = %q\ncmdline = %q\nvif = [ %q ]\n",
		p.Name, p.Type, p.MemoryMiB, p.VCPUs, filepath.Join(folder, kernelFile), filepath.Join(folder, ramdiskFile),
		"console=hvc0 quiet oops=panic panic=1 pti=on "+node.ProbeOption, "type=vif,bridge="+p.Bridge)
	if p.Type == "hvm" {
		config += "vga = \"none\"\nvnc = 0\n"
	}
	return config, nil
}

// create replaces this host's probe guests with a new one. That is an import whose disks stay empty.
func (s *Service) create(ctx context.Context, p *probe) (*none, error) {
	config, err := p.config(s.cfg.State)
	if err != nil {
		return nil, err
	}
	s.files.Lock()
	defer s.files.Unlock()
	if err := s.removeProbes(ctx); err != nil {
		return nil, err
	}
	vm := &v1.Import{Vm: p.Name, Level: "none", Config: config, Second: p.Second, NewIdentity: true, Disks: []*v1.ImportDisk{
		{Name: "xvda", Bytes: diskBytes}, {Name: "xvdb", Bytes: diskBytes},
	}}
	staged, err := s.do(ctx, p.Author, &v1.DoRequest{Order: &v1.DoRequest_ImportVm{ImportVm: vm}})
	if err != nil {
		return nil, err
	}
	vm.Folder = staged.GetStaged().GetFolder()
	if _, err := s.do(ctx, p.Author, &v1.DoRequest{Order: &v1.DoRequest_ImportVm{ImportVm: vm}}); err != nil {
		return nil, err
	}
	return &none{}, settings.SetMute(ctx, s.node, settings.Mute{Name: p.Name, Until: time.Now().Add(muteTime), Author: p.Author, Reason: "qualification"})
}

// do runs a command to its end. Any outcome but DONE is an error.
func (s *Service) do(ctx context.Context, author string, r *v1.DoRequest) (*v1.DoResponse, error) {
	for r.OrderId, r.WithinSeconds = rand.Text(), 60; ; {
		switch answer, err := s.cfg.Do(ctx, api.Principal{Name: author, Role: api.Admin}, r); {
		case err != nil, answer.State == v1.DoResponse_DONE:
			return answer, err
		case answer.State != v1.DoResponse_ACCEPTED:
			return nil, errors.New(answer.Text)
		}
	}
}

// found is a probe guest that has a copy or a marker on this host.
type found struct {
	name string
	// primary says that this host is its primary, and orphan that its primary does not respond.
	primary, orphan bool
	removable       bool // there is quorum
}

func (s *Service) probes() (probes []found, err error) {
	n, hasCopy := s.node, map[string]bool{}
	err = n.Do(func() {
		heard, _ := n.Reach()
		for _, c := range n.Pool().VMs() {
			if n.IsProbe(c.VM) {
				name := n.VMName(c.VM)
				probes, hasCopy[name] = append(probes, found{name, c.Primary == n.Self(), !heard.Has(c.Primary), n.Decides()}), c.Hosts().Has(n.Self())
			}
		}
	})
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(probes, func(p found) bool { return !hasCopy[p.name] && !s.has(markerPrefix+p.name) }), nil
}

func (s *Service) removeProbes(ctx context.Context) error {
	probes, err := s.probes()
	for _, p := range probes {
		if !p.removable {
			return fmt.Errorf("%s cannot be deleted until the pool has quorum", p.name)
		}
		err = errors.Join(err, s.removeProbe(ctx, p.name))
	}
	return err
}

// removeProbe deletes a guest only if it is still a probe in the revision that the deletion names.
func (s *Service) removeProbe(ctx context.Context, name string) error {
	const author = "qualify"
	vm := &v1.AboutVM{Vm: name}
	_, err := s.do(ctx, author, &v1.DoRequest{Order: &v1.DoRequest_Stop{Stop: vm}, ShutdownSeconds: new(uint32(0))})
	for tried := model.Gen(0); ; {
		var c pool.Config
		var isProbe bool
		if err := s.node.Do(func() { c = s.node.Pool().VM(s.node.FindVM(name)); isProbe = s.node.IsProbe(c.VM) }); err != nil || !isProbe {
			return err
		}
		if !c.Off || c.Gen == tried { // the stop is also refused for a guest that is off already
			return cmp.Or(err, errors.New(name+" was started again"))
		}
		// The pool may still decide something about a guest that has just been destroyed, which gives it a new revision.
		tried = c.Gen
		if _, err = s.do(ctx, author, &v1.DoRequest{Order: &v1.DoRequest_DeleteVm{DeleteVm: vm}, Confirm: name, Expect: tried.String()}); err == nil {
			return nil
		}
	}
}

// injection is a fault for one host.
type injection struct {
	VM      string                 `json:"vm"`
	Fault   v1.InjectRequest_Fault `json:"fault"`
	Primary bool                   `json:"primary"`
}

func (s *Service) inject(_ context.Context, i *injection) (_ *none, refusal error) {
	err := s.node.Do(func() {
		id := s.node.FindVM(i.VM)
		if c := s.node.Pool().VM(id); !s.node.IsProbe(id) || !c.Hosts().Has(s.node.Self()) {
			refusal = fmt.Errorf("%q is not a probe guest of this host", i.VM)
			return
		}
		switch v := s.cfg.Guests.Get(id); i.Fault {
		case v1.InjectRequest_CUT, v1.InjectRequest_HEAL:
			v.CutReplication(i.Fault == v1.InjectRequest_CUT)
		case v1.InjectRequest_DESTROY:
			if i.Primary && !v.Crash() {
				refusal = fmt.Errorf("%s is not running", i.VM)
			}
		default:
			refusal = errors.New("the request names no fault that this release knows")
		}
	})
	return &none{}, errors.Join(err, refusal)
}
