// Package fsmtest provides a shard without Raft, for the tests of other packages. It runs the real state machine on
// the in-memory engine, and answers requests as a store would. Fake routers and stores keep their data in a Store.
//
// Do not use this package to compute the expected results for a test of the state machine. The test would compare the
// state machine with itself.
package fsmtest

import (
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/engine/mem"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/internal/past"
	"github.com/miruvor/miruvor/shard/keys"
	"github.com/miruvor/miruvor/shard/raftmsg"
	"github.com/miruvor/miruvor/shard/request"
	"github.com/miruvor/miruvor/shard/write"
)

// Shard is a shard's real state machine without Raft, for tests. It applies each request as a separate log entry. It
// is not safe for concurrent use.
type Shard struct {
	id      ident.ShardID
	engine  *mem.Engine
	view    engine.View
	machine *fsm.Machine
	changes map[string]int // for each user key, how often it was written to the engine
	// longReplies has the replies of long reads, by ID.
	longReplies []collection.Reply
	// freezeID is that of the current request.
	freezeID uint64
	// cold makes the next entry a cold start.
	cold bool
}

// New returns an empty shard at the newest feature level.
func New() *Shard { return newShard(1, fsm.NewState(1, level.Newest, 0)) }

func newShard(id ident.ShardID, state fsm.State) *Shard {
	e := mem.New(mem.Options{})
	space, err := e.CreateSpace()
	invariant.NoError(err, "create a space")
	view, err := e.View(space)
	invariant.NoError(err, "open the space")
	if state.Level >= past.Counters {
		batch := e.NewBatch()
		defer batch.Release()
		batch.Put(space, keys.CountCursor, keys.CountedAll.Encode())
		invariant.NoError(e.Commit(batch, true), "write the cursor")
	}
	machine := fsm.NewMachine(id, 0, view, state, fsm.Configuration{})
	return &Shard{id: id, engine: e, view: view, machine: machine, changes: map[string]int{}}
}

// Do executes a request at the time nowMs, in ms since 1970. It does not serve scans, watches, evictions or
// consistent snapshots. It does not check which shard or epoch the request is addressed to. A write with a session
// takes effect only once, even if it is retried. A request for a locked key is refused without waiting.
func (s *Shard) Do(r *kvpb.Request, nowMs uint64) *kvpb.Response {
	s.freezeID = r.FreezeId
	if fetch := r.GetFetch(); fetch != nil {
		return s.fetch(fetch, nowMs)
	}
	if list := r.GetOpenTxns(); list != nil {
		return &kvpb.Response{Answer: &kvpb.Response_OpenTxns{OpenTxns: s.Txns().List(s.id, nowMs, list)}}
	}
	if fetch := r.GetFetchNodes(); fetch != nil {
		return s.fetchNodes(fetch, nowMs)
	}
	if counters := r.GetCounters(); counters != nil {
		return s.counters(counters)
	}
	if wait := r.GetWait(); wait != nil {
		return s.wait(wait, nowMs)
	}
	if get := r.GetGet(); get != nil {
		return s.get(get, nowMs)
	}
	if txn := r.GetTxn(); txn.GetQuiet() || write.HasRanges(txn) { // A router does this, and the fake ones rely on it here.
		if d := write.CheckTxn(txn); d != nil {
			return kvpb.ErrorResponse(d)
		}
		return write.FromOneShard(txn, s.Do(write.ToOneShard(r), nowMs))
	}
	c, known := write.CommandOf(r)
	if !known {
		return write.Response(&c, &effect.Outcome{Refusal: effect.Unsupported}, s.id)
	}
	s.Txns().Absences.Settle(&c, func([]byte) bool { return false })
	if session := r.Session; session.GetClient() != 0 && request.Writes(r) {
		c.Session = command.Session{
			Client: session.Client, Sequence: session.Sequence, AnsweredBelow: session.AnsweredBelow, FirstSent: session.FirstSentMs,
		}
	}
	if err := c.Validate(); err != nil {
		return kvpb.ErrorResponse(write.Refusal(err))
	}
	if c.Session.AnsweredBelow > c.Session.Sequence {
		return kvpb.ErrorResponse(kvpb.Detail(kvpb.Reason_REASON_INVALID_ARGUMENT, "the write says that it is answered"))
	}
	out := s.Apply(c, nowMs)
	response := write.Response(&c, &out, s.id)
	if out.Refusal == effect.SessionExpired {
		response.GetError().NowMs = s.machine.State().Time
	}
	return response
}

// get serves a get as a transaction of one operation.
func (s *Shard) get(r *kvpb.GetRequest, nowMs uint64) *kvpb.Response {
	if r.WithChunks {
		if record := s.record(r.Key); record.ServedInChunks() {
			return s.getChunkedHead(r.Key, record.AsChunked(), nowMs)
		}
	}
	if collection.CodeOf(r.Op).OutsideLog() {
		return s.readOutsideLog(r, nowMs)
	}
	if len(r.Op) == 0 && s.machine.State().Gates.Of(r.Key).Kind == command.GateLoading {
		return s.getWhileLoading(r.Key)
	}
	txn := &kvpb.TxnRequest{ThenOps: []*kvpb.TxnOp{{Is: &kvpb.TxnOp_Get{Get: r}}}}
	response := s.Do(&kvpb.Request{Call: &kvpb.Request_Txn{Txn: txn}, FreezeId: s.freezeID}, nowMs)
	if response.GetError() != nil {
		return response
	}
	response = write.FromTxn(response.GetTxn().Answers[0])
	if got := response.GetGet(); got != nil && r.WithHead {
		state := s.machine.State()
		got.Level, got.NowMs = uint32(state.Level), state.Time
		if f := state.Freezes.ByID(s.freezeID); f.ID != 0 && f.InNamespace(r.Key) {
			got.NowMs = f.SinceMs
		}
	}
	return response
}

// getWhileLoading serves a plain get behind a loading gate, which refuses transactions but no reads (G2).
func (s *Shard) getWhileLoading(key []byte) *kvpb.Response {
	got := &kvpb.GetResponse{}
	if record := s.record(key); record != nil {
		got = &kvpb.GetResponse{Found: true, Value: record.Value, Version: record.Version, ExpiryMs: record.Expiry, Length: uint64(len(record.Value))}
	}
	return &kvpb.Response{Answer: &kvpb.Response_Get{Get: got}}
}

func (s *Shard) getChunkedHead(key []byte, head keys.Record, nowMs uint64) *kvpb.Response {
	response := s.get(&kvpb.GetRequest{Key: key, WithHead: true, OmitValue: true}, nowMs)
	if got := response.GetGet(); got.GetFound() {
		got.Type, got.Value, got.Length = kvpb.ValueType(head.Type), head.Value, 0
	}
	return response
}

// Apply commits a valid command and returns its outcome.
func (s *Shard) Apply(c command.Command, nowMs uint64) effect.Outcome {
	index := s.machine.State().Applied.Index + 1
	proposals := []*fsm.Proposal{{Command: c}}
	data := fsm.EncodeEntry(command.Header{Proposer: 1, First: index, Time: nowMs, Count: 1, ColdStart: s.cold}, proposals, c.Size())
	s.cold = false
	run := fsm.Run{Entries: raftmsg.Entries{{Index: index, Term: 1, Data: data}}.Raft(), Bound: []fsm.Bound{{Index: index, Proposals: proposals}}}
	invariant.NoError(s.machine.Apply(&run), "apply the entry")

	batch := s.engine.NewBatch()
	defer batch.Release()
	invariant.NoError(s.machine.Flush(countingBatch{batch, s.changes}), "flush the entry")
	invariant.NoError(s.engine.Commit(batch, true), "commit the entry")
	s.machine.Committed()
	return proposals[0].Outcome
}

// countingBatch wraps an engine batch, and counts the writes to each user key. A test can thus see what was really
// written, without trusting the responses.
type countingBatch struct {
	engine.Batch
	changes map[string]int
}

func (b countingBatch) Put(space engine.Space, key, value []byte) {
	b.count(key)
	b.Batch.Put(space, key, value)
}

func (b countingBatch) Delete(space engine.Space, key []byte) {
	b.count(key)
	b.Batch.Delete(space, key)
}

func (b countingBatch) count(key []byte) {
	if keys.Prefix(key[0]) == keys.Data {
		b.changes[string(keys.UserKey(key))]++
	}
}
