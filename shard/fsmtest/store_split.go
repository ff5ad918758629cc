package fsmtest

import (
	"encoding/binary"
	"maps"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/write"
)

// Child simulates a split, and returns the new shard that owns the given hashes. The child inherits the records and
// commit decisions for those hashes. It also inherits the parent's client sessions, version counter and clock. The
// parent s is not changed, and must have no prepared transaction (X11).
func (s *Store) Child(id ident.ShardID, hashes partition.Range) *Store {
	s.mu.Lock()
	defer s.mu.Unlock()
	return &Store{
		now: s.now, shard: s.shard.child(id, hashes), hashes: hashes,
		seen: maps.Clone(s.seen), batches: maps.Clone(s.batches), hasEtcd: s.hasEtcd,
	}
}

func (s *Shard) child(id ident.ShardID, hashes partition.Range) *Shard {
	invariant.True(!s.Txns().Locked(), "fsmtest: shard %v splits with a prepared part", s.id)
	child := newShard(id, s.machine.State())
	owns := func(key []byte) bool { return hashes.Contains(partition.Of(key)) }
	for key, n := range s.changes {
		if owns([]byte(key)) {
			child.changes[key] = n
		}
	}
	batch := child.engine.NewBatch()
	defer batch.Release()
	it, err := s.view.Export()
	invariant.NoError(err, "export the space")
	defer it.Close()
	expiries := uint64(0)
	for ok := it.First(); ok; ok = it.Next() {
		if hash, hashed := keys.HashOf(it.Key()); hashed && !hashes.Contains(hash) {
			continue
		}
		if keys.Expiry.Has(it.Key()) {
			expiries++
		}
		batch.Put(child.view.Space(), it.Key(), it.Value())
	}
	batch.Delete(child.view.Space(), keys.ExpiryCount)
	if expiries > 0 {
		batch.Put(child.view.Space(), keys.ExpiryCount, binary.LittleEndian.AppendUint64(nil, expiries))
	}
	invariant.NoError(child.engine.Commit(batch, true), "write the child")
	child.resetCounters()
	invariant.NoError(child.machine.Load(), "load the child")
	return child
}

// The method "do" executes any request but a scan. The caller holds s.mu.
//
// A non-atomic batch needs care if it is retried after a split. The retry contains only this shard's keys, but the
// results were stored for the whole batch. So this method submits the whole batch again. The shard recognizes the
// duplicate, and returns the stored results. The method then picks out the results for this shard's keys.
func (s *Store) do(r *kvpb.Request) *kvpb.Response {
	batch := r.GetBatchWrite()
	if batch == nil || batch.Atomic || r.Session.GetClient() == 0 {
		return s.shard.Do(r, s.nowMs())
	}
	a := attempt{r.Session.Client, r.Session.Sequence}
	first, retried := s.batches[a]
	if !retried {
		response := s.shard.Do(r, s.nowMs())
		if response.GetError() == nil {
			s.batches[a] = storedBatch{s.shard.id, batch}
		}
		return response
	}
	if first.shard == s.shard.id {
		return s.shard.Do(r, s.nowMs())
	}
	response := s.shard.Do(&kvpb.Request{Session: r.Session, Call: &kvpb.Request_BatchWrite{BatchWrite: first.request}}, s.nowMs())
	if response.GetError() != nil {
		return response
	}
	var own []*kvpb.WriteAnswer
	for i, w := range first.request.Writes {
		if s.hashes.Contains(partition.Of(write.Of(w).Key)) {
			own = append(own, response.GetBatchWrite().Answers[i])
		}
	}
	if len(own) != len(batch.Writes) {
		return kvpb.ErrorResponse(kvpb.Detail(kvpb.Reason_REASON_INVALID_ARGUMENT, "sequence %d was used for a different request", a.sequence))
	}
	response.GetBatchWrite().Answers = own
	return response
}

// storedBatch is a non-atomic batch and the shard that applied it.
type storedBatch struct {
	shard   ident.ShardID
	request *kvpb.BatchWriteRequest
}
