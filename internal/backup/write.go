package backup

import (
	"context"
	"errors"
	"fmt"

	"github.com/miruvor/miruvor/internal/bulk"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
)

// pending is a record that is not written yet.
type pending struct {
	*kvpb.Record
	// open: an attempt may have had its effect.
	open bool
}

// write retries the unwritten records of a batch until all are done or an error is final.
func (r *restoration) write(ctx context.Context, batch []*kvpb.Record) error {
	left := make([]pending, len(batch))
	for i, record := range batch {
		left[i].Record = record
	}
	var allKept []*kvpb.Record
	err := r.retry(ctx, func(ctx context.Context) (err error) {
		var kept []*kvpb.Record
		left, kept, err = r.attempt(ctx, left)
		allKept = append(allKept, kept...)
		return err
	})
	for _, p := range left {
		if p.open {
			r.unknown.Add(1)
		}
	}
	if err != nil {
		return err
	}
	return r.compareKept(ctx, allKept)
}

// attempt sends what is left once. It returns what is still left, the records whose keys exist,
// and the first error.
func (r *restoration) attempt(ctx context.Context, batch []pending) (left []pending, kept []*kvpb.Record, first error) {
	records := make([]*kvpb.Record, len(batch))
	for i, p := range batch {
		records[i] = p.Record
	}
	outcomes, all := r.to.Put(ctx, records, r.options.Existing != Overwrite)
	if all == nil && len(outcomes) != len(batch) {
		all = fmt.Errorf("a batch of %d was answered with %s", len(batch), plural.Of(len(outcomes), "outcome"))
	}
	for i, p := range batch {
		err, applied := all, false
		if all == nil {
			err, applied = outcomes[i].Err, outcomes[i].Applied
		}
		if err == nil && !applied {
			applied, err = r.resolveExisting(ctx, p)
		}
		if err != nil {
			// A refusal does not resolve an earlier unknown outcome.
			p.open = p.open || !errors.Is(err, client.ErrRefused) && !errors.Is(err, ErrConflict)
			left = append(left, p)
			first = worse(first, fmt.Errorf("write key %q: %w", p.Key, err))
			continue
		}
		if applied {
			r.written.Add(1)
		} else {
			r.existing.Add(1)
			kept = append(kept, p.Record)
		}
		r.progress(p.Record)
	}
	return left, kept, first
}

// worse prefers the error that is not retryable.
func worse(a, b error) error {
	if a == nil || bulk.Retryable(a) && !bulk.Retryable(b) {
		return b
	}
	return a
}

// resolveExisting handles a key that exists, which an earlier attempt may have written. The
// client's session only covers one call, and each attempt here is a new call.
func (r *restoration) resolveExisting(ctx context.Context, p pending) (ours bool, err error) {
	if p.open {
		answers, err := r.look(ctx, []*kvpb.Record{p.Record}, client.WithTypes())
		if err != nil {
			return false, err
		}
		if same(answers[0], p.Record) {
			return true, nil
		}
	}
	if r.options.Existing == Fail {
		return false, fmt.Errorf("%w, written by another client during the restore", ErrConflict)
	}
	return false, nil
}

func same(a client.Answer, r *kvpb.Record) bool {
	var expiry uint64
	if !a.Record.Expiry.IsZero() {
		expiry = uint64(a.Record.Expiry.UnixMilli())
	}
	return hasValue(a, r) && expiry == r.ExpiryMs
}

// retry calls do until it succeeds, fails permanently or has failed for too long.
func (r *restoration) retry(ctx context.Context, do func(context.Context) error) error {
	_, err := bulk.Retry(ctx, r.retries(), r.done, func() (struct{}, error) { return struct{}{}, do(ctx) })
	return err
}

func (r *restoration) retries() bulk.Options { return bulk.Options{Patience: r.options.Patience} }
