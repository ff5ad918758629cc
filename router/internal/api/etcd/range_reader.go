package etcd

import (
	"bytes"
	"context"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/proto/kvpb"
	core "github.com/miruvor/miruvor/shard/etcd"
)

// reader makes the reads of one call. Each has a bound, and sees exactly the changes before it, however many requests it
// takes. One goroutine owns a reader. The order of its steps matters:
//
//  1. begin reads the head. All later reads of entries are at least as new.
//  2. A [cursor] reads entries, and rewinds those that are not before the bound.
//  3. finish reads the values of the replies, all together.
//  4. After a scan, finish reads the head again. Trimming removes the entries of deleted keys, so a scan that it has
//     overtaken would lack keys without any other sign.
type reader struct {
	ctx   context.Context
	space *space
	head  head

	// prefetched are the keys whose entries have been read with the head, and entries are their `k` and `d` records.
	prefetched [][]byte
	entries    []*kvpb.GetResponse
	// lowest is the lowest bound so far, or zero.
	lowest  core.Position
	scanned bool
	// counted has the counts that other reads may use once this one has been verified.
	counted []cached[countKey, count]

	// values are those that the replies lack, and places say where each belongs.
	values []wanted
	places []**mvccpb.KeyValue

	// replyBytes is the memory of the replies, and heldBytes the part that has been acquired.
	replyBytes, heldBytes int
}

// read runs a function with a new reader, again if it is overtaken. The entries of the given keys cost no round trip.
func (s *space) read(ctx context.Context, keys [][]byte, f func(*reader) error) (err error) {
	for range maxReads {
		if err = s.readOnce(ctx, keys, f); !overtaken(err) {
			break
		}
	}
	return err
}

func (s *space) readOnce(ctx context.Context, keys [][]byte, f func(*reader) error) error {
	r := reader{ctx: ctx, space: s}
	defer r.release()
	if err := r.begin(keys[:min(len(keys), maxPrefetchedKeys)]); err != nil {
		return err
	}
	if err := f(&r); err != nil {
		return err
	}
	return r.finish()
}

func (r *reader) begin(keys [][]byte) (err error) {
	records := make([][]byte, 0, 2*len(keys))
	for _, key := range keys {
		records = append(records, r.space.keys.Entry(key), r.space.keys.Deleted(key)) // in this order (E17)
	}
	r.prefetched = keys
	r.head, r.entries, err = r.space.fetch(r.ctx, records...)
	return err
}

// prefetchedEntry returns the record of a single key's entry, or nil if it has not been read.
func (r *reader) prefetchedEntry(s core.Span) *kvpb.GetResponse {
	i := slices.IndexFunc(r.prefetched, func(key []byte) bool { return bytes.Equal(key, s.Key) })
	switch {
	case !s.IsPoint() || i < 0:
		return nil
	case r.entries[2*i].Found:
		return r.entries[2*i]
	}
	return r.entries[2*i+1]
}

// boundOf returns the bound for a revision that a client asks for.
func (r *reader) boundOf(revision int64) (core.Position, error) {
	switch {
	case revision > r.head.Revision:
		return core.Position{}, rpctypes.ErrGRPCFutureRev
	case revision <= 0:
		return core.After(r.head.Revision), nil
	case r.head.isCompacted(revision):
		return core.Position{}, rpctypes.ErrGRPCCompacted
	}
	return core.After(revision), nil
}

// keyValues returns the part of a reply for some keys. With values, its elements are nil until loadValues.
func (r *reader) keyValues(keys []keyState, withValues bool) ([]*mvccpb.KeyValue, error) {
	if len(keys) == 0 {
		return nil, nil
	}
	list, size := make([]*mvccpb.KeyValue, len(keys)), 0
	if !withValues {
		all := make([]mvccpb.KeyValue, len(keys))
		for i := range keys {
			all[i] = keys[i].keyValue()
			list[i] = &all[i]
		}
		return list, nil
	}
	r.values, r.places = slices.Grow(r.values, len(keys)), slices.Grow(r.places, len(keys))
	for i := range keys {
		r.values, r.places = append(r.values, keys[i].wanted), append(r.places, &list[i])
		size += keys[i].size
	}
	return list, r.hold(size)
}

func (r *reader) finish() error {
	if err := r.loadValues(); err != nil || !r.scanned {
		return err
	}
	if err := r.verify(); err != nil {
		return err
	}
	r.shareCounts()
	return nil
}

func (r *reader) loadValues() error {
	values, places := r.values, r.places
	r.values, r.places = values[:0], places[:0]
	return r.visitChanges(values, func(i int, c *change) { *places[i] = &c.kv })
}

// visitChanges is that of the space, for changes that must exist.
func (r *reader) visitChanges(all []wanted, visit func(i int, c *change)) error {
	return r.space.visitChanges(r.ctx, r.head, all, func(i int, c *change) error {
		if c != nil {
			visit(i, c)
			return nil
		}
		if err := r.verify(); err != nil {
			return err
		}
		return core.Damaged
	})
}

// need makes verify check that the records of a bound have been intact.
func (r *reader) need(bound core.Position) {
	if r.lowest == (core.Position{}) || bound.Before(r.lowest) {
		r.lowest = bound
	}
}

// verify fails if a record that the reader has needed may have been gone.
func (r *reader) verify() error {
	later, err := r.space.head(r.ctx)
	switch {
	case err != nil:
		return err
	case later.Era != r.head.Era:
		return errJumped
	case !later.Holds(r.lowest):
		return errTrimmed
	}
	return nil
}

// hold counts memory of the replies until release. The listener then charges the encoded reply to the same budget.
func (r *reader) hold(bytes int) error {
	r.replyBytes += bytes
	replies, own, lacking := r.space.replies, &r.space.shares, budget.Cost(r.replyBytes)-r.heldBytes
	switch {
	case lacking <= 0:
		return nil
	case r.replyBytes > replies.LargestShare():
		return r.space.replyTooLarge()
	case r.space.acquireUnread(own, lacking), replies.AwaitRoom(r.ctx, r.replyBytes) && r.space.acquireUnread(own, lacking):
		r.heldBytes += lacking
		return nil
	}
	return r.space.noRoom()
}

func (s *spaces) replyTooLarge() error {
	return status.Errorf(codes.ResourceExhausted, "miruvor: the reply needs more than %d MiB, this router's maximum: "+
		"read the range in pages with a limit or with RangeStream, or raise the router's --memory", s.replies.LargestShare()>>20)
}

func (r *reader) release() {
	r.space.releaseUnread(&r.space.shares, r.heldBytes)
	r.replyBytes, r.heldBytes = 0, 0
}
