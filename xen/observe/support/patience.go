package support

import (
	"context"
	"errors"
	"time"

	"holdfast/xen/api/bundle"
	v1 "holdfast/xen/api/holdfast/v1"
)

// maxReadTime leaves a part of fetchTimeout for sending the files.
const maxReadTime = 50 * time.Second

type reader = func(context.Context) ([]byte, error)

// collect is bundle.Collect with more time on a patient member: it reads the sources first, and passes on their results.
func collect(ctx context.Context, sources []bundle.Source, patience int) []*v1.SupportFile {
	if patience <= 1 {
		return bundle.Collect(ctx, sources)
	}
	limited, cancel := context.WithTimeout(ctx, min(bundle.Timeout*time.Duration(patience), maxReadTime))
	defer cancel()
	type result struct {
		index int
		read  reader
	}
	results := make(chan result, len(sources))
	for i, s := range sources {
		sources[i].Read = func(context.Context) ([]byte, error) { return nil, errors.New("it could not be read in time") }
		go func() {
			content, err := s.Read(limited)
			if limited.Err() == nil {
				results <- result{i, func(context.Context) ([]byte, error) { return content, err }}
			}
		}()
	}
	for range sources {
		select {
		case r := <-results:
			sources[r.index].Read = r.read
		case <-limited.Done():
		}
	}
	return bundle.Collect(ctx, sources)
}

// retried tries again on a patient member. It is for sources with a time limit of their own, which patience does not extend.
func (c *Collector) retried(read reader) reader {
	return func(ctx context.Context) ([]byte, error) {
		for attempt := 1; ; attempt++ {
			if content, err := read(ctx); err == nil || attempt >= c.cfg.Patience || ctx.Err() != nil {
				return content, err
			}
		}
	}
}
