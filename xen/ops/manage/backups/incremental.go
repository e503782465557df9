package backups

import (
	"cmp"
	"context"

	"holdfast/xen/disk/archive"
	"holdfast/xen/disk/repository"
	"holdfast/xen/ops/manage/runner"
	"holdfast/xen/vm/volume"
)

// ReadImage calls use with an image for an incremental backup, once no failover can take that back. It returns only the image's errors.
func (m *Commands) ReadImage(ctx context.Context, r runner.Request, p *runner.Plan, use func(repository.Image)) error {
	finishMarks := m.beginMarks(ctx, p.EngineCommand.VM)
	image, manifest, err := m.committedImage(ctx, p, 0, func() error {
		_, err := m.runner.Plan(r, m.PlanBackup)
		return err
	})
	if err != nil {
		return err
	}
	defer image.Close()
	defer context.AfterFunc(ctx, image.Close)() // even if the destination hangs
	marked := &markedImage{image: image, manifest: manifest, finishMarks: finishMarks}
	use(marked)
	m.announceLost(theBackup, p.VM, archive.DescribeLost(marked.lost))
	return marked.err
}

// markedImage implements repository.Image.
type markedImage struct {
	image       *volume.Image
	manifest    archive.Manifest
	finishMarks func() []string
	lost        []archive.Lost
	err         error // the first that it has returned
}

func (i *markedImage) failed(err error) error {
	i.err = cmp.Or(i.err, err)
	return err
}

func (i *markedImage) Manifest() archive.Manifest { return i.manifest }

func (i *markedImage) Next(disk int, offset int64, b []byte) (n int, sparse bool, err error) {
	n, sparse, err = i.image.Next(disk, offset, b)
	return n, sparse, i.failed(err)
}

func (i *markedImage) Unchanged(marks []string, disk int, offset int64, fingerprints []uint64) ([]bool, error) {
	unchanged, err := i.image.Unchanged(marks, disk, offset, fingerprints)
	return unchanged, i.failed(err)
}

func (i *markedImage) Finish() (repository.Outcome, error) {
	if err := i.image.Err(); err != nil {
		return repository.Outcome{}, i.failed(err)
	}
	i.image.Close()
	i.lost = i.image.Lost(i.manifest.Disks)
	return repository.Outcome{Marks: i.finishMarks(), Lost: i.lost}, nil
}
