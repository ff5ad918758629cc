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

// Child simulates a split of s, and returns the new shard for a range of hashes. The new shard has the records and
// transaction decisions in that range, and all sessions. Its versions and its time continue from those of s. The
// original s does not change, and must have no prepared transaction (X11).
func (s *Store) Child(id ident.ShardID, hashes partition.Range) *Store {
	s.mu.Lock()
	defer s.mu.Unlock()
	return &Store{
		now: s.now, shard: s.shard.child(id, hashes), hashes: hashes,
		seen: maps.Clone(s.seen), batches: maps.Clone(s.batches),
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

// do executes any request but a scan. The caller holds s.mu.
//
// One case needs care: a shard applies a non-atomic batch and splits, and then the batch is retried. Each new shard
// receives only its own keys, but has inherited the stored results of the whole batch. This method then looks up
// those results by resubmitting the original batch. It returns only the results for the new shard's keys.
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
