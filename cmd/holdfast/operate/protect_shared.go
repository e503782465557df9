package operate

import (
	"context"
	"fmt"

	v1 "holdfast/xen/api/holdfast/v1"
)

// protectShared protects a guest on shared storage. The operator first gets the pool's warning about the watchdog, and has to confirm it.
func (o *submission) protectShared(ctx context.Context, p *v1.Protect, force bool, confirm string) error {
	r := &v1.DoRequest{Order: &v1.DoRequest_ProtectShared{ProtectShared: p}, Force: force, Confirm: confirm}
	if confirm == "" && !o.dryRun {
		answer, err := o.preview(ctx, r, false)
		switch {
		case err != nil:
			return err
		case answer.State != v1.DoResponse_POSSIBLE:
			return o.finish(answer)
		case !o.Watched || o.json:
			fmt.Fprintln(o.Err, answer.Text)
		}
		if r.Confirm, err = o.confirm(ctx, p.Vm, "", answer.Text); err != nil {
			return err
		}
	}
	return o.submit(ctx, r)
}
