package backup

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/miruvor/miruvor/internal/bulk"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/shard/partition"
)

// pending is a record that is not written yet.
type pendingWrite struct {
	*kvpb.Record
	// open: an attempt may have had its effect.
	uncertain bool
}

// write retries the unwritten records of a batch until all are done or an error is final.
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

// attempt sends what is left once. It returns what is still left, the records whose keys exist,
// and the first error.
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
			// A refusal does not resolve an earlier unknown outcome.
			p.uncertain = p.uncertain || !errors.Is(err, client.ErrRefused) && !errors.Is(err, ErrConflict)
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

// worse prefers the error that is not retryable.
func moreSevere(a, b error) error {
	if a == nil || bulk.Retryable(a) && !bulk.Retryable(b) {
		return b
	}
	return a
}

// resolveExisting handles a key that exists, which an earlier attempt may have written. The
// client's session only covers one call, and each attempt here is a new call.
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

func matchesRecord(a client.Answer, r *kvpb.Record) bool {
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

// Sink is what Restore asks of a cluster.
type Sink interface {
	Source
	bulk.Collections
	// Put writes records, each only if its key is absent or in any case. It gives
	// one outcome for each, or one error for all.
	Put(ctx context.Context, records []*kvpb.Record, ifAbsent bool) ([]client.Outcome, error)
}

// To returns the Sink of a client, whose options must bound calls without a deadline.
func To(kv *client.Client) DeltaSink { return cluster{kv} }

type cluster struct{ *client.Client }

func (c cluster) Put(ctx context.Context, records []*kvpb.Record, ifAbsent bool) ([]client.Outcome, error) {
	return c.BatchWrite(ctx, putOps(records, ifAbsent)...)
}

func putOps(records []*kvpb.Record, ifAbsent bool) []client.Op {
	ops := make([]client.Op, len(records))
	for i, r := range records {
		var options []client.WriteOption
		if r.ExpiryMs != 0 {
			options = append(options, client.ExpireAt(expiryOf(r)))
		}
		if ifAbsent {
			options = append(options, client.IfAbsent())
		}
		ops[i] = client.PutOp(r.Key, r.Value, options...)
	}
	return ops
}

func hasExpired(r *kvpb.Record) bool { return r.ExpiryMs != 0 && !expiryOf(r).After(time.Now()) }

func expiryOf(r *kvpb.Record) time.Time { return time.UnixMilli(int64(r.ExpiryMs)) }

const (
	// Limits of a batch. A single record may exceed them.
	batchRecords = 1024
	batchBytes   = 1 << 20
	// batchesInflight bounds the batches under way.
	batchesInflight = 8
	// hashGroups is how many batches are filled at once.
	hashGroups = 16
)

// batcher fills a batch for each range of hashes, because a batch costs a log entry in each shard that it
// touches. With 256 shards, a restored key cost 124 us of CPU in plain batches of 256, 48 us in such groups,
// and 38 us in groups of 1,024.
type batcher struct {
	send   func([]*kvpb.Record)
	groups [hashGroups]openBatch
}

type openBatch struct {
	records []*kvpb.Record
	bytes   int64
}

func (b *batcher) add(r *kvpb.Record) {
	b.addTo(&b.groups[uint64(partition.Of(r.Key))*hashGroups>>32], r)
}

func (b *batcher) addTo(open *openBatch, r *kvpb.Record) {
	if n := len(open.records); n == batchRecords || n > 0 && open.bytes+sizeOf(r) > batchBytes {
		b.send(open.records)
		*open = openBatch{}
	}
	open.records = append(open.records, r)
	open.bytes += sizeOf(r)
}

// finish sends what is left in as few batches as possible.
func (b *batcher) finish() {
	var rest openBatch
	for _, group := range b.groups {
		for _, r := range group.records {
			b.addTo(&rest, r)
		}
	}
	if len(rest.records) > 0 {
		b.send(rest.records)
	}
}
