package backup

import (
	"bytes"
	"context"
	"io"
	"iter"

	"golang.org/x/sync/errgroup"
)

const (
	// ReadsAtOnce is how many files of incremental backups are read concurrently. Reading them one by one from S3
	// would be slow, because by default there are 8,640 such backups per day.
	ReadsAtOnce = 32
	// prefetchBytes limits the total size of the prefetched files. Prefetching more would gain little: it only hides
	// the latency of requests, and with more data the transfer time dominates.
	prefetchBytes = 16 << 20
)

// prefetchAll yields the given incremental backups in order, and loads their files into memory ahead of time. The
// callback selects the files to load. Each yielded Delta is a copy that reads the loaded files from memory. At most
// prefetchBytes are loaded at a time.
func prefetchAll(ctx context.Context, deltas []*Delta, files func(*Delta) []File) iter.Seq[*Delta] {
	return func(yield func(*Delta) bool) {
		for rest := deltas; len(rest) > 0; {
			window := prefetch(ctx, rest, files)
			rest = rest[len(window):]
			for _, d := range window {
				if !yield(d) {
					return
				}
			}
		}
	}
}

// prefetch loads the files of the first few deltas into memory. The callback selects the files. The result has at least
// one Delta. Use the returned Deltas in place of the originals, because only they know the loaded files.
//
// prefetch skips a file that does not fit or cannot be read. Such a file is later opened as usual, and any error is
// reported then.
func prefetch(ctx context.Context, deltas []*Delta, files func(*Delta) []File) (window []*Delta) {
	reading, ctx := errgroup.WithContext(ctx)
	reading.SetLimit(ReadsAtOnce)
	free := int64(prefetchBytes)
	for _, d := range deltas {
		if len(window) > 0 && d.Size().Stored > free {
			break
		}
		at := prefetched{d.at, map[string]*[]byte{}}
		for _, f := range files(d) {
			if f.Stored <= 0 || f.Stored > free {
				continue
			}
			free -= f.Stored
			contents := new([]byte)
			at.files[f.Name] = contents
			reading.Go(func() error {
				data, err := readFile(ctx, d.at, f.Name, f.Stored+1)
				if err == nil && int64(len(data)) == f.Stored {
					*contents = data
				}
				return err
			})
		}
		copied := *d
		copied.at = at
		window = append(window, &copied)
	}
	_ = reading.Wait()
	return window
}

// prefetched is a Location that serves some of its files from memory.
type prefetched struct {
	Location
	files map[string]*[]byte
}

func (p prefetched) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	if contents := p.files[name]; contents != nil && *contents != nil {
		return io.NopCloser(bytes.NewReader(*contents)), nil
	}
	return p.Location.Open(ctx, name)
}
