package backup

import (
	"bytes"
	"context"
	"io"
	"iter"

	"golang.org/x/sync/errgroup"
)

const (
	// ReadsAtOnce is how many files of deltas are read concurrently. A day has 8,640 deltas, and in S3 each
	// file costs a round trip.
	ReadsAtOnce = 32
	// prefetchBytes bounds the total size of the prefetched files. For more data than that, the round trips hardly
	// matter.
	prefetchBytes = 16 << 20
)

// prefetchAll yields copies of the deltas in order. It reads their files ahead of time, as far as they fit into
// memory. The callback selects which files of a delta are read.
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

// prefetch reads the selected files of the first few deltas into memory, and returns copies of these deltas that
// serve the files from there. It always returns at least one delta.
//
// It skips a file that does not fit or cannot be read. The later reader of that file then opens it as usual, and
// reports any error.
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
