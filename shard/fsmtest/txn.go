package fsmtest

import (
	"cmp"

	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/internal/past"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/partition"
	"github.com/miruvor/miruvor/shard/write"
)

// Txns returns the shard's open transactions.
func (s *Shard) Txns() *fsm.Txns { return s.machine.Txns() }

// Txns returns the store's open transactions.
func (s *Store) Txns() *fsm.Txns { return s.shard.Txns() }

// fetch reads several keys together with their versions. If a transaction has locked one of the keys, it fails
// instead of waiting.
func (s *Shard) fetch(r *kvpb.FetchRequest, nowMs uint64) *kvpb.Response {
	s.Apply(command.Command{Kind: command.Tick}, nowMs)
	state := s.machine.State()
	got := &kvpb.FetchResponse{Version: state.Version(), Absences: s.Txns().Absences.Watch(r.Keys, r.WatchAbsences)}
	room := min(int(cmp.Or(r.MaxBytes, command.MaxTxnReturned)), command.MaxTxnReturned)
	for i, key := range r.Keys {
		if blockers := s.Txns().BlockingRead(key, state.Time, nil); len(blockers) > 0 {
			return kvpb.ErrorResponse(write.LockedError(blockers[0].Lock(), state.Time, s.id))
		}
		get := &kvpb.GetRequest{Key: key, WithTypes: true}
		if i < len(r.Ops) {
			get.Op = r.Ops[i]
		}
		response := s.get(get, nowMs)
		if response.GetError() != nil {
			return response
		}
		read := response.GetGet()
		if r.OmitValues || len(read.Value) > room {
			read.Value = nil
		}
		room -= len(read.Value)
		stamp := s.Txns().LastRemoval(key)
		if record := s.record(key); record != nil {
			stamp = record.Version
		}
		got.Records = append(got.Records, read)
		got.Stamps = append(got.Stamps, stamp)
	}
	if r.KnownVersion != 0 && r.KnownVersion == s.Txns().LastWrite() {
		got = &kvpb.FetchResponse{Unchanged: true}
	}
	return &kvpb.Response{Answer: &kvpb.Response_Fetch{Fetch: got}}
}

// record returns the stored record of a key, expired or not, or nil.
func (s *Shard) record(key []byte) *keys.Record {
	value, ok, err := s.view.Get(keys.AppendData(nil, key))
	invariant.NoError(err, "read a record")
	if !ok {
		return nil
	}
	record, err := keys.ParseRecord(value)
	invariant.NoError(err, "parse a record")
	return &record
}

// check imitates the checks that a real leader makes before it runs a request. It refuses:
//   - a transaction with a key outside the shard's range (T5)
//   - a transaction whose deadline has passed, or is too far ahead (X1)
//   - a scan over a locked key (X6)
func (s *Store) check(r *kvpb.Request) *kvpb.ErrorDetail {
	now := s.nowMs()
	if page := r.GetScanPage(); page != nil {
		if blockers := s.Txns().BlockingRange(page.Start, page.End, now, nil); len(blockers) > 0 {
			return write.LockedError(blockers[0].Lock(), now, s.shard.id)
		}
	}
	c, _ := write.CommandOf(r)
	hashes := c.Hashes()
	for _, key := range r.GetFetch().GetKeys() {
		hashes = append(hashes, partition.Of(key))
	}
	for i := 0; c.Kind.Level() >= past.Transactions && i < len(c.Writes); i++ {
		if c.Writes[i].Kind != command.CompareCount {
			hashes = append(hashes, partition.Of(c.Writes[i].Key))
		}
	}
	for _, hash := range hashes {
		if !s.hashes.Contains(hash) {
			return kvpb.Detail(kvpb.Reason_REASON_EPOCH_STALE, "hash %08x is outside the range %v of shard %v", uint32(hash), s.hashes, s.shard.id)
		}
	}
	if (c.Kind != command.TxnPrepare && c.Kind != command.TxnDecide) || (now < c.Step.Limit && c.Step.Limit <= now+command.MaxTxnAhead) {
		return nil
	}
	d := kvpb.Detail(kvpb.Reason_REASON_CLOCK_SKEW, "the transaction's limit is %d, and it is %d now", c.Step.Limit, now)
	d.NowMs = now
	return d
}
