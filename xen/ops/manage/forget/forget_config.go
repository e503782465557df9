package forget

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"holdfast/xen/base/atomicfile"
	"holdfast/xen/ops/manage/runner"
)

// saveConfig has a plan store a VM's configuration on this member before the pool drops it. No file has what was changed in the pool,
// and a VM that was created there has no file at all.
func (m *Commands) saveConfig(p *runner.Plan, config string) {
	folder := filepath.Join(m.node.StateFolder(), "forgotten")
	path := filepath.Join(folder, fmt.Sprintf("%.200s-%s.cfg", filepath.Base(p.VM), time.Now().UTC().Format("20060102-150405")))
	p.Result += fmt.Sprintf(" Its configuration is saved on %s, in %s.", m.node.SelfName(), path)
	p.AlsoPrepare(func(context.Context) error {
		err := os.MkdirAll(folder, 0o700)
		if err == nil {
			err = atomicfile.SyncFolder(filepath.Dir(folder))
		}
		if err == nil {
			err = atomicfile.Write(path, []byte(config))
		}
		if err != nil {
			return fmt.Errorf("could not save the configuration of %s: %w", p.VM, err)
		}
		return nil
	})
}
