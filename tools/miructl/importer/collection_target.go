package importer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
	"github.com/miruvor/miruvor/tools/miructl/bulk/kvtext"
)

const (
	// maxBatchesInflight is the maximum number of batches of collections that are written or compared at the same
	// time. Each batch holds about 1 MiB.
	maxBatchesInflight = 32
	// batchCollections is how many small collections are written or read with one call to the cluster.
	batchCollections = 64
)

// eachBatch divides collections of the dataset into batches, and runs the callback on the batches concurrently.
// "small" selects either the small collections or the large ones. Each large collection is a batch of its own.
//
// After an error, eachBatch starts no further batch. It does not cancel running calls, because the outcomes of
// their writes would then be unknown.
func (t Target) eachBatch(ctx context.Context, s *Dataset, small bool, do func([]spooled) error) error {
	inflight, size := max(1, t.Options.Inflight), 1
	if small {
		size = min(inflight, batchCollections)
	}
	group, reading := errgroup.WithContext(ctx)
	group.SetLimit(min(inflight/size, maxBatchesInflight))
	var batch []spooled
	start := func() {
		if whole := batch; len(whole) > 0 {
			group.Go(func() error {
				// Go waits for a free slot, which may be that of a batch that has just failed.
				if err := reading.Err(); err != nil {
					return err
				}
				return do(whole)
			})
		}
		batch = nil
	}
	for c, err := range s.collections() {
		if stopped := cmp.Or(temporaryFileError(err), reading.Err()); stopped != nil {
			return cmp.Or(group.Wait(), stopped)
		}
		if c.Small == small {
			batch = append(batch, c)
		}
		if len(batch) == size {
			start()
		}
	}
	start()
	return group.Wait()
}

// collectionWriter writes the collections of a dataset, and counts their outcomes.
type collectionWriter struct {
	Target
	from *Dataset
	done *Progress

	kept, unknown atomic.Int64
	// These mutexes keep two goroutines from writing the same key at once. A hash of the key selects the mutex. SCAN
	// may return a key twice, and the requests that write a large collection must not interleave with those of a
	// second writer.
	locks [1024]sync.Mutex
	seed  maphash.Seed
}

// writeCollections writes all collections, and returns how many already existed and were kept. Its error is a
// *bulk.Stopped.
func (t Target) writeCollections(ctx context.Context, s *Dataset, done *Progress) (int64, error) {
	w := &collectionWriter{Target: t, from: s, done: done, seed: maphash.MakeSeed()}
	err := t.eachBatch(ctx, s, true, func(batch []spooled) error { return w.writeSmall(ctx, batch) })
	if err == nil {
		err = t.eachBatch(ctx, s, false, func(batch []spooled) error { return w.writeLarge(ctx, batch[0]) })
	}
	if err != nil {
		err = &bulk.Stopped{Unknown: int(w.unknown.Load()), Err: err}
	}
	return w.kept.Load(), err
}

func (w *collectionWriter) writeSmall(ctx context.Context, batch []spooled) error {
	loads := make([]bulk.WholeLoad, len(batch))
	for i, c := range batch {
		for p, err := range c.pieces(w.from) {
			if err != nil {
				return temporaryFileError(err)
			}
			loads[i] = bulk.WholeLoad{CollectionLoad: w.newLoad(c), Piece: p}
		}
	}
	err := bulk.LoadAll(ctx, loads)
	for _, load := range loads {
		w.count(load.CollectionLoad)
		w.done.Elements.Add(int64(len(load.Piece.Elements)))
	}
	return err
}

func (w *collectionWriter) writeLarge(ctx context.Context, c spooled) error {
	lock := &w.locks[maphash.Bytes(w.seed, c.Key)%uint64(len(w.locks))]
	lock.Lock()
	defer lock.Unlock()
	load := w.newLoad(c)
	defer w.count(load)
	return loadPieces(ctx, w.from, c, load, w.done)
}

func (w *collectionWriter) newLoad(c spooled) *bulk.CollectionLoad {
	return &bulk.CollectionLoad{To: w.Cluster, Key: c.Key, Expiry: c.expiry(), KeepExisting: w.KeepExisting, Options: w.Options, Done: &w.done.Progress}
}

func (w *collectionWriter) count(load *bulk.CollectionLoad) {
	switch load.Outcome {
	case bulk.Unfinished:
		if load.Touched {
			w.unknown.Add(1)
		}
	case bulk.Expired:
		w.done.Expired.Add(1)
	case bulk.Kept:
		w.kept.Add(1)
		w.done.Records.Add(1)
	case bulk.Written:
		w.done.Records.Add(1)
	}
}

func loadPieces(ctx context.Context, s *Dataset, c spooled, load *bulk.CollectionLoad, done *Progress) error {
	for p, err := range c.pieces(s) {
		if err != nil {
			return temporaryFileError(err)
		}
		if err := load.Add(ctx, p); err != nil {
			return err
		}
		done.Elements.Add(int64(len(p.Elements)))
	}
	return nil
}

// comparison verifies the imported collections. It compares a checksum of each collection in the cluster with the
// checksum of the same collection in the import's source.
type comparison struct {
	Target
	from *Dataset
	done *Progress

	mu    sync.Mutex
	found []bulk.Difference
}

func (t Target) compareCollections(ctx context.Context, s *Dataset, done *Progress) ([]bulk.Difference, error) {
	x := &comparison{Target: t, from: s, done: done}
	err := t.eachBatch(ctx, s, true, func(batch []spooled) error { return x.compareSmall(ctx, batch) })
	if err == nil {
		err = t.eachBatch(ctx, s, false, func(batch []spooled) error { return x.compareDump(ctx, batch[0]) })
	}
	slices.SortFunc(x.found, func(a, b bulk.Difference) int { return slices.Compare(a.Key, b.Key) })
	return x.found, err
}

// compareSmall reads a batch of small collections from the cluster in one call, and compares them with the source.
// Any collection that the call does not return is then read and compared separately.
func (x *comparison) compareSmall(ctx context.Context, batch []spooled) error {
	keys := make([][]byte, len(batch))
	for i, c := range batch {
		keys[i] = c.Key
	}
	var open []spooled
	for i, a := range bulk.DumpSmall(ctx, x.Cluster, keys) {
		if a.Record.Piece == nil {
			open = append(open, batch[i])
			continue
		}
		k, err := x.begin(batch[i])
		if err != nil {
			return err
		}
		x.addPiece(k, *a.Record.Piece)
		if err := x.judge(k.Difference); err != nil {
			return err
		}
	}
	return bulk.Singly(open, func(c spooled) error { return x.compareDump(ctx, c) })
}

func (x *comparison) compareDump(ctx context.Context, c spooled) error {
	d, err := bulk.Retry(ctx, x.Options, &x.done.Progress, func() (bulk.Difference, error) { return x.describe(ctx, c) })
	if err != nil {
		return fmt.Errorf("key %.80s: %w", kvtext.Escape(c.Key), err)
	}
	return x.judge(d)
}

// describe returns what the source and the cluster hold under a key.
func (x *comparison) describe(ctx context.Context, c spooled) (bulk.Difference, error) {
	k, err := x.begin(c)
	if err != nil {
		return bulk.Difference{}, err
	}
	for p, err := range x.Cluster.Dump(ctx, c.Key, client.Source{}) {
		if errors.Is(err, client.ErrWrongType) {
			k.Found, k.Has = true, []byte("a string")
			break
		}
		if err != nil {
			x.done.Elements.Add(-k.read)
			return k.Difference, err
		}
		x.addPiece(k, p)
	}
	return k.Difference, nil
}

// comparedKey holds the state of one collection's comparison while its elements are read from the cluster.
type comparedKey struct {
	bulk.Difference
	horizon time.Time // Hash fields that expire by this time are ignored, both in the source and in the cluster.
	has     bulk.Digest
	read    int64 // the number of elements read so far
}

// begin starts to verify one imported collection, by computing the expected checksum from the source's data. The
// caller then reads the collection from the cluster, and passes each chunk to addPiece. If addPiece is never called,
// the key counts as missing.
func (x *comparison) begin(c spooled) (*comparedKey, error) {
	k := &comparedKey{horizon: time.Now().Add(soonExpired)}
	want, err := c.digestAfter(x.from, k.horizon)
	k.Difference = bulk.Difference{Key: c.Key, Want: []byte(want.String()), WantExpiry: expiryToMatch(c.ExpiryMs, x.ExpirySlack)}
	// The comparison ignores hash fields that expire soon. If all fields of the hash expire soon, the whole key may
	// already be gone. In that case, make a missing key count as a match.
	if want.Elements == 0 {
		k.Has, k.HasExpiry = k.Want, c.expiry()
	}
	return k, err
}

func (x *comparison) addPiece(k *comparedKey, p client.Piece) {
	k.has.Add(bulk.Outlasting(p, k.horizon))
	k.read += int64(len(p.Elements))
	x.done.Elements.Add(int64(len(p.Elements)))
	k.Found, k.Has, k.HasExpiry = true, []byte(k.has.String()), p.Expiry
}

// judge counts a compared key, and records a difference if the cluster's content or expiry does not match the source.
func (x *comparison) judge(d bulk.Difference) error {
	if d.WantExpiry.Passed(time.Now()) {
		x.done.Expired.Add(1)
		return nil
	}
	x.done.Records.Add(1)
	if slices.Equal(d.Has, d.Want) && d.WantExpiry.Matches(d.HasExpiry) {
		return nil
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.found = append(x.found, d)
	if len(x.found) > bulk.MaxDifferences {
		return bulk.ErrTooManyDifferences
	}
	return nil
}
