package discs

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"holdfast/xen/core/events"
	"holdfast/xen/pool/cluster"
)

// uploadLifetime is how long an upload is kept after it was last started. Each member measures it with its monotonic clock.
const uploadLifetime = 24 * time.Hour

var errChanged = errors.New("the image was changed or deleted meanwhile")

// attempts is what a member remembers about one entry of the catalogue, until that changes.
type attempts struct {
	since      time.Time
	mismatches int
	notBefore  time.Time
	sha256     string // of a verified upload, so that a host without quorum does not read it over and over
}

func (l *Library) run() {
	ctx := l.node.Context()
	known := map[image]*attempts{}
	for ctx.Err() == nil {
		c := l.catalogue.Load()
		var again <-chan time.Time
		if len(c.Images)+len(c.Deleted) > 0 {
			l.track(known, c)
			l.expire(ctx, known)
			if l.store.copies != "" {
				l.reconcile(ctx, c, known)
			}
			again = time.After(cluster.CheckInterval)
		}
		select {
		case <-l.due:
		case <-again:
		case <-ctx.Done():
		}
	}
}

// track gives known the entries of a catalogue, and no others.
func (l *Library) track(known map[image]*attempts, c *catalogue) {
	for i := range known {
		if !slices.Contains(c.Images, i) {
			delete(known, i)
			l.failures.Delete(i.ID)
		}
	}
	for _, i := range c.Images {
		if known[i] == nil {
			known[i] = &attempts{since: time.Now()}
		}
	}
}

func (l *Library) expire(ctx context.Context, known map[image]*attempts) {
	for i, a := range known {
		if i.uploading() && time.Since(a.since) > uploadLifetime {
			_ = l.discard(ctx, i, "it was not completed within a day") // another member came first, or it is tried again
		}
	}
}

// discard removes an upload from the catalogue.
func (l *Library) discard(ctx context.Context, i image, why string) error {
	err := l.update(ctx, func(c *catalogue) error {
		if !slices.Contains(c.Images, i) {
			return errChanged
		}
		c.remove(i.ID)
		return nil
	})
	if err == nil {
		l.cfg.Events.Say(events.UploadDiscarded, "", "", i.Name, why)
	}
	return err
}

// reconcile deletes, verifies and fetches this host's files, one after the other.
func (l *Library) reconcile(ctx context.Context, c *catalogue, known map[image]*attempts) {
	if err := l.store.remove(c.Deleted...); err != nil {
		l.node.Log().Warn("cannot delete an ISO image", "error", err)
	}
	l.publish(c)
	for _, i := range c.Images {
		var err error
		switch bytes, verified := l.store.progress(i); {
		case i.uploading() && i.Receiver == l.node.Self() && bytes == i.Bytes:
			err = l.completeUpload(ctx, i, known[i])
		case !i.uploading() && !verified && !time.Now().Before(known[i].notBefore):
			err = l.obtain(ctx, i, known[i])
		default:
			continue
		}
		if err != nil {
			l.failures.Store(i.ID, events.Reason(err))
		}
		l.publish(c)
	}
}

// publish tells the loop which images are here.
func (l *Library) publish(c *catalogue) {
	var held []string
	for _, i := range c.Images {
		if _, verified := l.store.progress(i); verified {
			held = append(held, i.ID)
		}
	}
	l.node.Post(func() { l.cfg.Held(held) })
}

// completeUpload verifies an upload that has arrived here, and commits its hash.
func (l *Library) completeUpload(ctx context.Context, i image, a *attempts) error {
	if a.sha256 == "" {
		sum, err := l.store.verify(ctx, i)
		if errors.Is(err, errMismatch) {
			return l.discard(ctx, i, errMismatch.Error())
		}
		if err != nil {
			return err
		}
		a.sha256 = sum
	}
	return l.update(ctx, func(c *catalogue) error {
		now := c.find(i.ID)
		if now == nil || !now.uploading() {
			return errChanged
		}
		now.SHA256 = a.sha256
		return nil
	})
}

// obtain fetches and verifies an image, and gives it to the guests and twins that were created here without it.
func (l *Library) obtain(ctx context.Context, i image, a *attempts) error {
	if err := l.fetch(ctx, i, a.mismatches); err != nil {
		return err
	}
	_, err := l.store.verify(ctx, i)
	if errors.Is(err, errMismatch) { // the source may be damaged, so the next attempt has another one, and comes later
		a.mismatches++
		a.notBefore = time.Now().Add(cluster.CheckInterval << min(a.mismatches, 12))
	}
	if err != nil {
		return err
	}
	return l.node.Do(func() {
		for _, v := range l.cfg.Guests.All() {
			if strings.Contains(v.Definition().Config, i.path()) {
				v.InsertDisc()
			}
		}
	})
}
