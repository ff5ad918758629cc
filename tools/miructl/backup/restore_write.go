package backup

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// pendingWrite is a record of the backup whose write has not been confirmed yet.
type pendingWrite struct {
	*kvpb.Record
	// uncertain says that an earlier attempt had an unknown outcome, and so may have written the record.
	uncertain bool
}

// write writes a batch of records with string values. It retries the failed writes, unless an error is not retryable.
func (r *restoration) write(ctx context.Context, batch []*kvpb.Record) error {
	left := make([]pendingWrite, len(batch))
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
		if p.uncertain {
			r.unknown.Add(1)
		}
	}
	if err != nil {
		return err
	}
	return r.compareKept(ctx, allKept)
}

// attempt sends the records once. It returns the records that have failed, the records whose keys already existed,
// and the most severe error.
func (r *restoration) attempt(ctx context.Context, batch []pendingWrite) (left []pendingWrite, kept []*kvpb.Record, first error) {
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
			// Remember whether any attempt may have written the key. If this attempt was refused, an earlier attempt
			// may still have succeeded.
			p.uncertain = p.uncertain || (!errors.Is(err, client.ErrRefused) && !errors.Is(err, ErrConflict))
			left = append(left, p)
			first = moreSevere(first, fmt.Errorf("write key %q: %w", p.Key, err))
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

// moreSevere chooses which of two errors to report. If exactly one of them is not retryable, it returns that one.
// Otherwise it returns the first, or the second if the first is nil.
func moreSevere(a, b error) error {
	if a == nil || (bulk.Retryable(a) && !bulk.Retryable(b)) {
		return b
	}
	return a
}

// resolveExisting handles a write that was not applied because its key already exists. It reports whether this
// restore created the key, in an earlier attempt with an unknown outcome. To find out, it compares the key with the
// backup's record.
//
// The client library cannot recognize such a retry, because the restore sends each attempt as a new write.
func (r *restoration) resolveExisting(ctx context.Context, p pendingWrite) (ours bool, err error) {
	if p.uncertain {
		answers, err := r.readKeys(ctx, []*kvpb.Record{p.Record}, client.WithTypes())
		if err != nil {
			return false, err
		}
		if matchesRecord(answers[0], p.Record) {
			return true, nil
		}
	}
	if r.options.Existing == Fail {
		return false, fmt.Errorf("%w, written by another client during the restore", ErrConflict)
	}
	return false, nil
}

// matchesRecord reports whether the cluster's answer has the value and the expiry of a record.
func matchesRecord(a client.Answer, r *kvpb.Record) bool {
	var expiry uint64
	if !a.Record.Expiry.IsZero() {
		expiry = uint64(a.Record.Expiry.UnixMilli())
	}
	return hasValue(a, r) && expiry == r.ExpiryMs
}

// retry repeats a call until the call succeeds, fails permanently or has failed for too long.
func (r *restoration) retry(ctx context.Context, do func(context.Context) error) error {
	_, err := bulk.Retry(ctx, r.retries(), r.done, func() (struct{}, error) { return struct{}{}, do(ctx) })
	return err
}

func (r *restoration) retries() bulk.Options { return bulk.Options{Patience: r.options.Patience} }

// Sink is the part of a client with which Restore reads and writes keys.
type Sink interface {
	Source
	bulk.Collections
	// Put writes records with string values. If ifAbsent is true, it writes only the keys that do not exist. It
	// returns one outcome for each record, or an error if the whole batch has failed.
	Put(ctx context.Context, records []*kvpb.Record, ifAbsent bool) ([]client.Outcome, error)
}

// To wraps a client so that a restore can write through it. The client must have a default timeout, because the
// restore's calls may have no deadline.
func To(kv *client.Client) DeltaSink { return cluster{kv} }

type cluster struct{ *client.Client }

func (c cluster) Put(ctx context.Context, records []*kvpb.Record, ifAbsent bool) ([]client.Outcome, error) {
	outcomes, err := c.BatchWrite(ctx, putOps(records, ifAbsent)...)
	if errors.Is(err, client.ErrPartial) {
		return outcomes, nil
	}
	return outcomes, err
}

func putOps(records []*kvpb.Record, ifAbsent bool) []client.Op {
	ops := make([]client.Op, len(records))
	common := make([]client.WriteOption, 0, 2)
	if ifAbsent {
		common = append(common, client.IfAbsent())
	}
	for i, r := range records {
		options := common
		if r.ExpiryMs != 0 {
			options = append(options, client.ExpireAt(expiryOf(r)))
		}
		ops[i] = client.PutOp(r.Key, r.Value, options...)
	}
	return ops
}

func (r *restoration) hasExpired(record *kvpb.Record) bool {
	return expiresBy(record, time.Now().Add(-r.options.ClockLead))
}

func hasExpired(r *kvpb.Record) bool { return expiresBy(r, time.Now()) }

func expiresBy(r *kvpb.Record, t time.Time) bool { return r.ExpiryMs != 0 && !expiryOf(r).After(t) }

func expiryOf(r *kvpb.Record) time.Time { return time.UnixMilli(int64(r.ExpiryMs)) }
