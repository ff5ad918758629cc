package bulk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/bulk/kvtext"
)

// Small collections are written and read in batches, because one request per collection would be mostly overhead. A
// batch handles only the common cases. Any other key is retried separately.

const (
	// batchWords bounds the total number of strings (fields, values, members and scores) in one request that writes
	// several collections. A router needs about 150 bytes of memory to decode each string, and refuses a request that
	// needs more than 12 MiB.
	batchWords = 32 << 10
	// singlesInflight bounds the concurrent requests when the keys of a batch must be handled individually.
	singlesInflight = 16
)

// WholeLoad is the write of a collection that is small enough for one request. Piece holds all of its elements.
type WholeLoad struct {
	*CollectionLoad
	Piece client.Piece
}

// LoadAll writes up to 1,024 small collections in as few calls as possible. Their total size should be at most a few
// MiB. All of them must use the same client (CollectionLoad.To).
func LoadAll(ctx context.Context, loads []WholeLoad) error {
	var batch []WholeLoad
	words := 0
	for _, l := range loads {
		if l.expiresWithin(0) {
			continue
		}
		n := wordsIn(l.Piece)
		if words+n > batchWords {
			if err := loadBatch(ctx, batch); err != nil {
				return err
			}
			batch, words = nil, 0
		}
		batch = append(batch, l)
		words += n
	}
	if err := loadBatch(ctx, batch); err != nil {
		return err
	}
	var open []WholeLoad
	for _, l := range loads {
		if l.Outcome == Unfinished {
			open = append(open, l)
		}
	}
	return Singly(open, func(l WholeLoad) error { return l.Add(ctx, l.Piece) })
}

func wordsIn(p client.Piece) (words int) {
	for _, e := range p.Elements {
		words += len(e)
	}
	return words
}

// loadBatch writes several small collections in one call. If a collection needs another attempt, its Outcome stays
// Unfinished.
func loadBatch(ctx context.Context, batch []WholeLoad) error {
	if len(batch) == 0 {
		return nil
	}
	ops := make([]client.LoadOp, len(batch))
	for i, l := range batch {
		ops[i] = client.LoadOp{Key: l.Key, Piece: l.Piece, Options: l.expiry()}
		if l.KeepExisting {
			ops[i].Options = append(ops[i].Options, client.IfAbsent())
		}
	}
	outcomes, failed := batch[0].To.BatchLoad(ctx, ops...)
	if errors.Is(failed, client.ErrPartial) {
		failed = nil // each outcome has its own error
	}
	if isDenied(failed) {
		return fmt.Errorf("write the %v %.80s and the keys of its batch: %w", batch[0].Piece.Type, kvtext.Escape(batch[0].Key), failed)
	}
	if failed != nil {
		outcomes = make([]client.Outcome, len(batch))
	}
	var existing []WholeLoad
	for i, l := range batch {
		switch err := cmp.Or(failed, outcomes[i].Err); {
		case err != nil:
			l.Touched = !errors.Is(err, client.ErrRefused)
		case outcomes[i].Applied:
			l.Outcome = Written
			l.Touched = true
		default:
			existing = append(existing, l)
		}
	}
	return keepExisting(ctx, existing)
}

// isDenied reports whether a batch was refused for lack of permission. The caller then gives up, instead of retrying
// each key separately. Separate retries would write only the permitted keys, and leave the batch partly written.
func isDenied(err error) bool {
	failed, ok := errors.AsType[*client.Error](err)
	return ok && failed.Reason == kvpb.Reason_REASON_PERMISSION_DENIED
}

// keepExisting handles the collections that were not written because their keys already existed. It looks at each key
// again. If the key holds a complete value, the Outcome becomes Kept. If the key is gone or holds a half-written
// collection, the Outcome stays Unfinished, and the caller tries again.
func keepExisting(ctx context.Context, loads []WholeLoad) error {
	if len(loads) == 0 {
		return nil
	}
	keys := make([][]byte, len(loads))
	for i, l := range loads {
		keys[i] = l.Key
	}
	held, err := InspectAll(ctx, loads[0].To, keys, loads[0].Options, loads[0].Done)
	for i, h := range held {
		if h.Found && !h.HalfLoaded() {
			loads[i].Outcome = Kept
		}
	}
	return err
}

// InspectAll describes what the cluster holds under each of up to 1,024 keys, as Inspect does for one key. It retries
// failed reads.
func InspectAll(ctx context.Context, in Collections, keys [][]byte, o Options, done *Progress) ([]Held, error) {
	held := make([]Held, len(keys))
	var open []int
	for i, a := range DumpSmall(ctx, in, keys) {
		held[i] = Held{Found: a.Found, Record: a.Record, first: a.Record.Piece}
		if a.Err != nil || held[i].HalfLoaded() {
			open = append(open, i)
		}
	}
	err := Singly(open, func(i int) (err error) {
		held[i], err = Retry(ctx, o, done, func() (Held, error) { return Inspect(ctx, in, keys[i]) })
		if err != nil {
			return fmt.Errorf("read key %.80s: %w", kvtext.Escape(keys[i]), err)
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return held, nil
}

// DumpSmall reads small collections with one call of BatchDump. If the call fails, each key's answer has that
// error.
func DumpSmall(ctx context.Context, in Collections, keys [][]byte) []client.Answer {
	if len(keys) == 0 {
		return nil
	}
	answers, err := in.BatchDump(ctx, keys)
	if err == nil {
		return answers
	}
	answers = make([]client.Answer, len(keys))
	for i := range answers {
		answers[i].Err = err
	}
	return answers
}

// Singly calls the callback once for each item, with up to singlesInflight calls running concurrently. After an error
// it starts no further call. It lets running calls finish, because a cancelled write would have an unknown outcome.
func Singly[T any](items []T, do func(T) error) error {
	var group errgroup.Group
	var failed atomic.Bool
	group.SetLimit(singlesInflight)
	for _, item := range items {
		if failed.Load() {
			break
		}
		group.Go(func() error {
			err := do(item)
			if err != nil {
				failed.Store(true)
			}
			return err
		})
	}
	return group.Wait()
}
