package backup

import (
	"bytes"
	"context"
	"errors"
	"iter"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// maxSections bounds the sections of a backup, and so the files that are read at once.
const maxSections = 8

// section is a range of the keys of a full backup (B20). Sections are read concurrently, because neighbouring keys
// often belong to one shard, as in a namespace, and would keep only its stores busy.
//
// A file can be read only from its start, and may start within a collection. So the first key of a section's first
// file belongs to the section before, which reads on into that file:
//
//	files      | a b c | c d e | f g h |
//	sections   | a b c   c|d e   f|g h |
//
// Together the sections check what a single reader would. Each file is read to its end by some section, and each
// section checks the order up to the first record of the next.
type section struct {
	fullBackup
	readMode
	keys keyRange
	// first is the index of the first file, and next is that of the next section.
	first, next int
}

// keyRange has the keys in (after, through]. A nil bound is no bound.
type keyRange struct{ after, through []byte }

func (r keyRange) endsBefore(key []byte) bool {
	return r.through != nil && bytes.Compare(key, r.through) > 0
}

// divisible is a [recordSource] that can be read in sections. See [readMode] for borrowed.
type divisible interface {
	sections(ctx context.Context, borrowed bool) []recordSource
}

func (b fullBackup) sections(ctx context.Context, borrowed bool) (all []recordSource) {
	for _, s := range b.divide(ctx, maxSections, borrowed) {
		all = append(all, s)
	}
	return all
}

func (b fullBackup) whole() section {
	return section{fullBackup: b, readMode: readMode{ahead: cores()}}
}

// divide returns at least one section. They have about equally many bytes.
func (b fullBackup) divide(ctx context.Context, most int, borrowed bool) []section {
	files := b.manifest.Files
	all := []section{{fullBackup: b}}
	starts := make([]int64, len(files)+1)
	for i, f := range files {
		starts[i+1] = starts[i] + f.Stored
	}
	for i, n := 1, min(len(files), most); i < n; i++ {
		last := &all[len(all)-1]
		first, _ := slices.BinarySearch(starts, starts[len(files)]*int64(i)/int64(n))
		first = min(max(first, last.first+1), len(files)-(n-i)) // Each section needs a file.
		if key := b.firstKey(ctx, files[first]); bytes.Compare(key, last.keys.after) > 0 {
			last.keys.through, last.next = key, first
			all = append(all, section{fullBackup: b, keys: keyRange{after: key}, first: first})
		}
	}
	for i := range all {
		all[i].readMode = readMode{ahead: max(1, cores()/len(all)), borrowed: borrowed}
	}
	return all
}

// firstKey returns nil if the file cannot be read. No section then begins there, and the one that reaches the file
// reports the error.
func (b fullBackup) firstKey(ctx context.Context, f File) (key []byte) {
	_ = b.manifest.readPart(ctx, b.at, f, readMode{}, func(r *kvpb.Record) error {
		key = r.Key
		return errStopped
	})
	return key
}

func (s section) records(ctx context.Context) iter.Seq2[*kvpb.Record, error] {
	return func(yield func(*kvpb.Record, error) bool) {
		if err := s.read(ctx, yield); err != nil {
			yield(nil, err)
		}
	}
}

func (s section) read(ctx context.Context, yield func(*kvpb.Record, error) bool) error {
	var order orderChecker
	for i := s.first; i < len(s.manifest.Files); i++ {
		file := s.manifest.Files[i]
		err := s.manifest.readPart(ctx, s.at, file, s.readMode, func(r *kvpb.Record) error {
			if err := ctx.Err(); err != nil {
				return err
			}
			if order.last == nil && bytes.Equal(r.Key, s.keys.after) {
				return nil
			}
			if err := order.accept(r); err != nil {
				return err
			}
			// In an earlier file, a key beyond the range is damage, which the check of the order will find.
			if (i >= s.next && s.keys.endsBefore(r.Key)) || !yield(r, nil) {
				return errStopped
			}
			return nil
		})
		if errors.Is(err, errStopped) {
			return nil
		}
		if err != nil {
			return s.manifest.explain(ctx, s.at, file, err)
		}
	}
	return order.end()
}

// visitAll reads the sections concurrently, and passes their records to visit, one at a time.
func visitAll(ctx context.Context, sections []recordSource, done *bulk.Progress, visit func(*kvpb.Record)) error {
	var visiting sync.Mutex
	group, ctx := errgroup.WithContext(ctx)
	for _, s := range sections {
		group.Go(func() error {
			for r, err := range s.records(ctx) {
				if err != nil {
					return err
				}
				visiting.Lock()
				visit(r)
				done.Bytes.Add(sizeOf(r))
				done.Records.Add(keysIn(r))
				visiting.Unlock()
			}
			return nil
		})
	}
	return group.Wait()
}
