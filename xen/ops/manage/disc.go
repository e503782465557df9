package manage

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"sync"

	"holdfast/engine/model"
	"holdfast/engine/pool"
	"holdfast/xen/api"
	"holdfast/xen/core/node"
	"holdfast/xen/pool/cluster"
	"holdfast/xen/vm/guestconfig"
)

// A disc is one of the pool's ISO images, or a file that both hosts have at the same path. Its path is in the VM's definition, so
// whatever boots or resumes the guest gives it the same disc.

// discCommand changes the disc of a VM.
type discCommand struct{ *core }

const methodDisc = "manage.disc"

// discFingerprint returns what tells an image from others: its size, and its first volume descriptor, which has its label and date.
// It refuses any other kind of file, because a guest would get to read it, and the path may come from a browser.
func discFingerprint(path string) (string, error) {
	if err := guestconfig.CheckDiscPath(path); err != nil {
		return "", err
	}
	notImage := fmt.Errorf("%s is not an ISO image", path)
	info, err := os.Stat(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return "", fmt.Errorf("%s does not exist there, and each host of a VM needs its disc at that path", path)
	case err != nil:
		return "", err
	case !info.Mode().IsRegular() || info.Size() < api.DiscHeadBytes:
		return "", notImage
	}
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	start := make([]byte, api.DiscHeadBytes)
	if _, err := f.ReadAt(start, 0); err != nil {
		return "", err
	}
	if !guestconfig.IsDiscImage(start) {
		return "", notImage
	}
	return fmt.Sprintf("%d %x", info.Size(), sha256.Sum256(start)), nil
}

func (m *discCommand) answerDisc(_ context.Context, _ model.NodeID, path *string) (*string, error) {
	fingerprint, err := discFingerprint(guestconfig.LocalDiscs(*path, m.cfg.Volumes.Folder()))
	if id, name := guestconfig.PoolDisc(*path); id != "" && err != nil {
		err = fmt.Errorf("it has no verified copy of %s; see holdfast iso list", name)
	}
	return &fingerprint, err
}

// inspectDisc returns why each of some hosts could not give a guest the image that the first one has. It must not be called in the loop.
func (m *core) inspectDisc(ctx context.Context, path string, first model.NodeID, hosts model.NodeSet) map[model.NodeID]string {
	if path == "" {
		return nil
	}
	var fingerprints [model.MaxNode + 1]*string
	var failures [model.MaxNode + 1]error
	var calls sync.WaitGroup
	for host := range hosts.All() {
		calls.Go(func() {
			fingerprints[host], failures[host] = cluster.Ask[string, string](ctx, m.cfg.Cluster, host, methodDisc, &path, 0)
		})
	}
	calls.Wait()
	objections := map[model.NodeID]string{}
	for host := range hosts.All() {
		switch err := failures[host]; {
		case errors.As(err, new(cluster.MethodError)):
			objections[host] = err.Error()
		case err != nil:
			objections[host] = "it did not say whether it has " + path
		case fingerprints[first] != nil && *fingerprints[host] != *fingerprints[first]:
			objections[host] = path + " is another image there, or an incomplete copy"
		}
	}
	return objections
}

func (m *core) refuseDisc(host model.NodeID, why string) error {
	return inadmissible(fmt.Errorf("%s cannot use the disc: %s", m.node.MemberName(host), why))
}

func insertsDisc(r request) bool { return r.GetChangeDisc().GetIso() != "" }

// hostOfRunning returns the host of the VM that a command is about, or "" if that is off or does not exist.
func (m *core) hostOfRunning(r request) string {
	if c := m.node.Pool().VM(m.node.FindVM(r.argument("vm"))); c.Gen != 0 && !c.Off {
		return m.node.MemberName(c.Primary)
	}
	return ""
}

func (m *discCommand) inspectChangeDisc(ctx context.Context, r request) (planner, error) {
	asked := r.GetChangeDisc()
	var primary model.NodeID
	var needed, heard model.NodeSet
	if err := m.node.Do(func() {
		c := m.node.Pool().VM(m.node.FindVM(asked.Vm))
		if primary, needed, heard = c.Primary, c.Homes, m.heard(); c.Level == model.LevelNone {
			needed &= model.Nodes(primary)
		}
	}); err != nil {
		return nil, err
	}
	objections := m.inspectDisc(ctx, asked.Iso, primary, needed&heard)
	return func(r request) (*plan, error) {
		p, err := m.planChangeDisc(r)
		if err != nil {
			return nil, err
		}
		for host := range needed.All() {
			if why := objections[host]; why != "" {
				return nil, m.refuseDisc(host, why)
			}
			if asked.Iso != "" && !heard.Has(host) {
				p.warning += fmt.Sprintf(" %s is unreachable, so it was not checked whether it has the disc.", m.node.MemberName(host))
			}
		}
		return p, nil
	}, nil
}

func (m *discCommand) planChangeDisc(r request) (*plan, error) {
	asked := r.GetChangeDisc()
	p, err := m.planForVM(model.CommandDocument, "disc", asked.Vm)
	if err != nil {
		return nil, err
	}
	id := p.engineCommand.VM
	if err := m.checkDiscChange(p, asked.Iso); err != nil {
		return nil, err
	}
	p.command += " --eject"
	p.action, p.result = "eject the disc of "+p.vm, "The CD drive of "+p.vm+" is empty."
	if asked.Iso != "" {
		p.command = typed("disc {vm} {iso}")(r)
		_, name := guestconfig.PoolDisc(asked.Iso)
		p.action, p.result = "insert "+name+" into "+p.vm, p.vm+" has the disc "+name+"."
	}
	if err := m.rewrite(r, p, func() (model.Command, error) { return m.writeDisc(id, p.vm, asked.Iso) }); err != nil {
		return nil, err
	}
	p.followUp = func(ctx context.Context) error { return m.awaitDisc(ctx, id) }
	return p, nil
}

func (m *discCommand) checkDiscChange(p *plan, image string) error {
	c := m.node.Pool().VM(p.engineCommand.VM)
	definition, _ := m.node.Definition(c.VM)
	spec, err := m.cfg.Toolstack.Parse(definition)
	if err == nil && image != "" {
		err = guestconfig.CheckDiscPath(image)
	}
	switch {
	case err != nil:
		return m.invalid(err)
	case !spec.HVM && !c.Off && len(spec.CDDrives) > 0:
		return refuse(model.CodeNotOff, p.vm+" is not an HVM guest, so its disc can be changed only while it is off.", api.Command("stop", p.vm))
	}
	return nil
}

// writeDisc returns the command that puts an image into a VM's definition. A pending configuration gets it too: it would be void
// otherwise, because it names the configuration that it replaces.
func (m *discCommand) writeDisc(id model.VMID, name, image string) (command model.Command, err error) {
	n, edit := m.node, guestconfig.Edit{Disc: &image}
	definition, _ := n.Definition(id)
	if definition.Name != name {
		return command, errors.New("the pool no longer has the VM " + name)
	}
	pending, hasPending := n.PendingConfig(id)
	if definition.Config, err = m.cfg.Toolstack.Edit(definition.Config, edit); err != nil {
		return command, err
	}
	command = n.Write(model.DocumentKey{VM: id, Number: node.DocumentDefinition}, definition)
	if !hasPending {
		return command, nil
	}
	if edited, err := m.cfg.Toolstack.Edit(pending.Config, edit); err == nil { // else it removes the drive
		pending.Config = edited
	}
	pending.Base = node.ConfigSum(definition.Config)
	return pool.Together(command, n.Write(node.PendingConfigKey(id), pending)), nil
}

// awaitDisc returns when the guest on this host, if there is one, has the disc of its definition.
func (m *discCommand) awaitDisc(ctx context.Context, id model.VMID) error {
	done, err := inLoop(m.node, func() <-chan error {
		if v := m.cfg.Guests.Find(id); v != nil {
			return v.InsertDisc()
		}
		return nil
	})
	if done == nil {
		return err
	}
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

const discImpact = "A program in {vm} that is reading the present disc gets errors."
