package importer

import (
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
	"github.com/miruvor/miruvor/tools/miructl/kvtext"
)

// maxCollectionsInflight bounds the memory, as each holds a piece of about 1 MiB.
const maxCollectionsInflight = 32

// Check fails if the cluster cannot hold the snapshot's collections. It only reads.
func (t Target) Check(ctx context.Context, s *Snapshot) error {
	return s.probes.Check(ctx, t.Cluster, t.Options, new(bulk.Progress))
}

// eachCollection calls do for many collections at a time, until the first error.
func (t Target) eachCollection(ctx context.Context, s *Snapshot, do func(context.Context, spooled) error) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(max(1, min(t.Options.Inflight, maxCollectionsInflight)))
	var stopped error
	for c, err := range s.collections() {
		if stopped = errors.Join(temporaryFileError(err), ctx.Err()); stopped != nil {
			break
		}
		group.Go(func() error { return do(ctx, c) })
	}
	if err := group.Wait(); err != nil {
		return err
	}
	return stopped
}

// writeCollections returns how many were kept. Like that of bulk.Load, its error is a *bulk.Stopped.
func (t Target) writeCollections(ctx context.Context, s *Snapshot, done *Progress) (int64, error) {
	var kept, unknown atomic.Int64
	// SCAN may repeat a key, and two loads of one key would disturb each other.
	locks, seed := make([]sync.Mutex, 1024), maphash.MakeSeed()
	err := t.eachCollection(ctx, s, func(ctx context.Context, c spooled) error {
		lock := &locks[maphash.Bytes(seed, c.Key)%uint64(len(locks))]
		lock.Lock()
		defer lock.Unlock()
		load := &bulk.CollectionLoad{To: t.Cluster, Key: c.Key, Expiry: c.expiry(), KeepExisting: t.KeepExisting, Options: t.Options, Done: &done.Progress}
		err := loadPieces(ctx, s, c, load, done)
		switch {
		case err != nil && load.Touched:
			unknown.Add(1)
		case err != nil:
		case load.Outcome == bulk.Expired:
			done.Expired.Add(1)
		case load.Outcome == bulk.Kept:
			kept.Add(1)
			done.Records.Add(1)
		default:
			done.Records.Add(1)
		}
		return err
	})
	if err != nil {
		err = &bulk.Stopped{Unknown: int(unknown.Load()), Err: err}
	}
	return kept.Load(), err
}

func loadPieces(ctx context.Context, s *Snapshot, c spooled, load *bulk.CollectionLoad, done *Progress) error {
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

// compareCollections dumps each collection, and compares its digest with that of the source.
func (t Target) compareCollections(ctx context.Context, s *Snapshot, done *Progress) ([]bulk.Difference, error) {
	var mu sync.Mutex
	var found []bulk.Difference
	err := t.eachCollection(ctx, s, func(ctx context.Context, c spooled) error {
		d, err := bulk.Retry(ctx, t.Options, &done.Progress, func() (bulk.Difference, error) { return t.describe(ctx, c, done) })
		if err != nil {
			return fmt.Errorf("key %.80s: %w", kvtext.Escape(c.Key), err)
		}
		if d.WantExpiry.Passed(time.Now()) {
			done.Expired.Add(1)
			return nil
		}
		done.Records.Add(1)
		if slices.Equal(d.Has, d.Want) && d.WantExpiry.Matches(d.HasExpiry) {
			return nil
		}
		mu.Lock()
		defer mu.Unlock()
		found = append(found, d)
		if len(found) > bulk.MaxDifferences {
			return bulk.ErrTooManyDifferences
		}
		return nil
	})
	slices.SortFunc(found, func(a, b bulk.Difference) int { return slices.Compare(a.Key, b.Key) })
	return found, err
}

// describe returns what the source and the cluster hold under a key.
func (t Target) describe(ctx context.Context, c spooled, done *Progress) (bulk.Difference, error) {
	d := bulk.Difference{Key: c.Key, Want: []byte(c.Digest.String()), WantExpiry: expiryToMatch(c.ExpiryMs, t.KeepExisting)}
	var has bulk.Digest
	for p, err := range t.Cluster.Dump(ctx, c.Key, client.Source{}) {
		if errors.Is(err, client.ErrWrongType) {
			d.Found, d.Has = true, []byte("a string")
			return d, nil
		}
		if err != nil {
			done.Elements.Add(-int64(has.Elements))
			return d, err
		}
		has.Add(p)
		done.Elements.Add(int64(len(p.Elements)))
		d.Found, d.Has, d.HasExpiry = true, []byte(has.String()), p.Expiry
	}
	return d, nil
}
