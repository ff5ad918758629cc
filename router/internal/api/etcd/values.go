package etcd

import (
	"bytes"
	"context"
	"math/rand/v2"
	"unique"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/miruvor/miruvor/proto/kvpb"
	core "github.com/miruvor/miruvor/shard/etcd"
)

// change is an `r` record. Replies and events share it, so nothing may modify it.
type change struct {
	core.Change

	kv mvccpb.KeyValue
}

// valueKey names a record that never changes. A position alone gets another value after a restore, or a return to snapshots.
type valueKey struct {
	space   unique.Handle[spaceID]
	history history
	at      core.Position
}

// wanted is a change that a read needs.
type wanted struct {
	at core.Position
	// size is the length of its value, or zero if that is unknown.
	size int
	// key is that of the entry which has named the position, or nil. The caller's permissions cover no other one.
	key []byte
}

func (w *wanted) matches(c *change) bool { return w.key == nil || bytes.Equal(w.key, c.Key) }

// changes returns the changes at some positions up to h's revision, and nil for those that have been trimmed.
func (s *space) changes(ctx context.Context, h head, at []core.Position) ([]*change, error) {
	all, found := make([]wanted, len(at)), make([]*change, len(at))
	for i := range at {
		all[i].at = at[i]
	}
	return found, s.visitChanges(ctx, h, all, func(i int, c *change) error {
		found[i] = c
		return nil
	})
}

// visitChanges is like changes, but holds only one response at a time. It visits in any order, and updates the sizes.
// It fails with errJumped if it has to read, and the etcd has left h's era or has another key at a position.
//
// The records never change, so it reads them unconfirmed. A deposed leader may lack one, and only a confirmed read shows
// that a record is absent.
func (s *space) visitChanges(ctx context.Context, h head, all []wanted, visit func(i int, c *change) error) error {
	var missing []int
	for i, w := range all {
		if c, ok := s.values.get(valueKey{s.handle, h.history, w.at}); !ok || !w.matches(c) {
			missing = append(missing, i)
		} else if err := visit(i, c); err != nil {
			return err
		}
	}
	for confirmed := false; len(missing) > 0; confirmed = true {
		f := valueFetch{space: s, head: h, all: all, visit: visit, confirmed: confirmed, queue: missing}
		for len(f.queue) > 0 {
			if err := f.next(ctx); err != nil {
				return err
			}
		}
		missing = f.doubtful
	}
	return nil
}

// valueFetch reads changes from the store.
type valueFetch struct {
	space     *space
	head      head
	all       []wanted
	visit     func(i int, c *change) error
	confirmed bool
	// queue and doubtful hold indexes into all: those still to be read, and those that need a confirmed read.
	queue, doubtful []int
}

// next sends one request. The head comes last in it, and shows that no restore has replaced the records.
func (f *valueFetch) next(ctx context.Context) error {
	s, ask, size := f.space, &kvpb.FetchRequest{Unconfirmed: !f.confirmed}, 0
	for _, i := range f.queue[:min(len(f.queue), fetchKeys)] {
		if size >= fetchBytes {
			break
		}
		ask.Keys = append(ask.Keys, s.keys.Change(f.all[i].at))
		size += f.all[i].size
	}
	batch := f.queue[:len(ask.Keys)]
	f.queue = f.queue[len(batch):]
	ask.Keys, ask.MaxBytes = append(ask.Keys, s.headKey), uint32(size+fetchSlackBytes)
	records, connection, err := s.fetchRecords(ctx, ask)
	if err != nil {
		return err
	}
	last := records[len(batch)]
	_, sameEra := headInEra(last, f.head.Era)
	for n, i := range batch {
		switch r := records[n]; {
		case isOmitted(r) || isOmitted(last):
			f.all[i].size = int(r.Length)
			f.queue = append(f.queue, i)
		case !f.confirmed && (!sameEra || !r.Found):
			f.doubtful = append(f.doubtful, i)
		case !sameEra:
			return errJumped
		default:
			if connection == f.head.history.connection {
				s.witness.note(&f.head, f.all[i].at, r.Value)
			}
			if err := f.accept(i, r); err != nil {
				return err
			}
		}
	}
	return nil
}

func isOmitted(r *kvpb.GetResponse) bool { return r.Length > uint64(len(r.Value)) }

func (f *valueFetch) accept(i int, r *kvpb.GetResponse) error {
	if !r.Found {
		return f.visit(i, nil)
	}
	c, err := decodeChange(r.Value)
	if err != nil {
		return err
	}
	if !f.all[i].matches(c) {
		return errJumped
	}
	// A list that is larger than the cache would evict each value before it is needed again, and all others too.
	if weight := weightOf(r.Value); len(f.all) < minBulkValues || !f.space.values.isFull(weight) || rand.IntN(bulkValuesPerCached) == 0 {
		f.space.cacheChange(f.head, c, weight)
	}
	return f.visit(i, c)
}

// remember decodes and caches the value of an `r` record that was read in h's history. It keeps the bytes.
func (s *space) remember(h head, record []byte) (*change, error) {
	c, err := decodeChange(record)
	if err == nil {
		s.cacheChange(h, c, weightOf(record))
	}
	return c, err
}

func (s *space) cacheChange(h head, c *change, weight int) {
	s.values.put(s.id.name, valueKey{s.handle, h.history, c.At}, c, weight)
}

func weightOf(record []byte) int { return cap(record) + cachedBytes }

func decodeChange(record []byte) (*change, error) {
	decoded, err := core.DecodeChange(record)
	if err != nil {
		return nil, err
	}
	c := &change{Change: decoded}
	c.kv = keyValue(c.Key, &c.Entry)
	if len(c.Value) > 0 {
		c.kv.Value = c.Value
	}
	return c, nil
}

func keyValue(key []byte, e *core.Entry) mvccpb.KeyValue {
	return mvccpb.KeyValue{Key: key, CreateRevision: e.Create, ModRevision: e.At.Revision, Version: e.Version, Lease: e.Lease}
}
