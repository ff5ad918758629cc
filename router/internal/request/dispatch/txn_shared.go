package dispatch

import (
	"cmp"
	"context"
	"hash/maphash"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/routes"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

const (
	// maxSharedTime is how long a shared transaction tries before its members go on alone. With the wait in the lane,
	// it takes at most half of minTimeToShare.
	maxSharedTime = 400 * time.Millisecond
	// maxSharedAborts is how many of its attempts may meet a lock, unless a member allows more.
	maxSharedAborts = 3
	// plainAnswerBytes exceeds the answer to a plain write. guessedAnswerBytes stands for that to a read.
	plainAnswerBytes   = 32
	guessedAnswerBytes = 64
)

var keySeed = maphash.MakeSeed()

// sharedTxn runs several transactions over shards, its members, as one (X68).
//
// A transaction over shards costs each of them two log entries or two fetches, however few keys it has there, and
// aborts if another one has locked a key. Members have no comparisons. So one transaction with the operations of all
// has the effect of running them one after the other, unless it is refused or rolled back. Each member then runs alone.
//
// Invariants:
//
//   - A member has passed its own checks of permissions, quotas, memory and claims, and keeps what they have reserved.
//     It is charged and recorded by itself.
//   - No member has a client's session, so only this router repeats the commit, under a sequence of its own.
//   - A member that writes runs alone only if the shared transaction has had no effect, and never will (X10).
//
// [txnLanes] owns it until it starts, and its run after that.
type sharedTxn struct {
	lane    laneID
	members []member
	// These sum up the members.
	locks            []keySum
	ops, answerBytes int
	bytes            int64

	timer *time.Timer // ends the wait in the lane; nil if there is none
}

// member is a client's transaction in a lane.
type member struct {
	*transaction
	ops   []*kvpb.TxnOp
	locks []keySum // empty if it only reads
	// answerBytes estimates the size of the response.
	answerBytes int
}

// share passes the transaction to its lane, or returns false if it must run alone.
func (x *transaction) share() bool {
	f := x.flight
	if !x.mayShare() {
		return false
	}
	txn, m := f.req.GetTxn(), member{transaction: x, ops: opsOf(f.req)}
	login, _ := f.caller.LoggedIn()
	id := laneID{tenant: f.tenant, login: login, writes: f.attempts.Writes()}
	each := cmp.Or(x.options.AnswerBytes, guessedAnswerBytes)
	if id.writes {
		id.rollsBack, id.hasVersions = !txn.GetNonAtomic(), !x.options.NoVersions
		each = cmp.Or(x.options.AnswerBytes, plainAnswerBytes)
	}
	if !m.findLocks(f.dispatcher.cache.Table(), id.writes) {
		return false
	}
	m.answerBytes, x.alone = each*len(m.ops), true
	startAll(f.dispatcher.lanes.add(id, m))
	return true
}

func (x *transaction) mayShare() bool {
	f, o, txn := x.flight, x.options, x.flight.req.GetTxn()
	shareable := transact.Options{
		NoVersions: o.NoVersions, MaxAborts: o.MaxAborts, NoLocks: o.NoLocks, FailFast: o.FailFast, Until: o.Until, AnswerBytes: o.AnswerBytes,
	}
	return !x.alone && o == shareable && f.trace == nil && f.keys <= command.MaxBatch && time.Until(f.deadline) >= minTimeToShare &&
		(f.routerWrite != nil || !f.attempts.Writes()) && len(txn.GetCompare())+len(txn.GetElseOps()) == 0 && !txn.GetQuiet()
}

func opsOf(r *kvpb.Request) []*kvpb.TxnOp {
	if txn := r.GetTxn(); txn != nil {
		return txn.ThenOps
	}
	writes := r.GetBatchWrite().GetWrites()
	ops := make([]*kvpb.TxnOp, len(writes))
	for i, w := range writes {
		ops[i] = &kvpb.TxnOp{Is: &kvpb.TxnOp_Write{Write: w}}
	}
	return ops
}

// findLocks returns false if sharing would not pay, or could harm the other members: the keys lie in one shard, a shard
// has no leader (X26), or the result of a write may be of any size.
func (m *member) findLocks(table *routes.Table, writes bool) (overShards bool) {
	var first *routes.Route
	if writes {
		m.locks = make([]keySum, 0, len(m.ops))
	}
	for _, op := range m.ops {
		w := write.Of(op.GetWrite())
		if writes && m.options.AnswerBytes == 0 && !isPlain(&w) {
			return false
		}
		if get := op.GetGet(); get != nil {
			w.Key = get.Key
		}
		route := table.Find(w.Key)
		if route.Leaderless {
			return false
		}
		first = cmp.Or(first, route)
		overShards = overShards || route != first
		if writes {
			m.locks = append(m.locks, keySum(maphash.Bytes(keySeed, w.Key)))
		}
	}
	return overShards
}

// isPlain reports whether a write has a small answer, and seldom rolls its transaction back.
func isPlain(w *write.Write) bool {
	return (w.Op == command.Put || w.Op == command.Delete || w.Op == command.Increment) && w.Condition.GetIs() == nil && !w.ReturnPrevious
}

func startAll(due []*sharedTxn) {
	for _, s := range due {
		s.start()
	}
}

func (s *sharedTxn) start() {
	first := s.members[0].flight
	if len(s.members) == 1 {
		respond := first.respond
		first.respond = func(r *kvpb.Response) {
			startAll(first.dispatcher.lanes.end(s, false))
			respond(r)
		}
		first.attempt()
		return
	}
	// The flight is never launched or finished. It carries the session, and collects the costs and waits of the steps.
	txn := &kvpb.TxnRequest{NonAtomic: !s.lane.rollsBack, ThenOps: make([]*kvpb.TxnOp, 0, s.ops)}
	o := transact.Options{NoVersions: !s.lane.hasVersions, NoLocks: !s.lane.writes, FailFast: true, MaxAborts: maxSharedAborts}
	x := &transaction{shared: s, alone: true, options: o}
	f := &flight{
		dispatcher: first.dispatcher, ctx: context.Background(), req: &kvpb.Request{Call: &kvpb.Request_Txn{Txn: txn}}, deadline: first.deadline, txn: x,
		caller: first.caller, tenant: first.tenant, userSum: first.userSum, began: time.Now(),
	}
	x.flight = f
	for _, m := range s.members {
		txn.ThenOps = append(txn.ThenOps, m.ops...)
		txn.StopAtLimit = txn.StopAtLimit || m.flight.req.GetTxn().GetStopAtLimit()
		x.options.MaxAborts = max(x.options.MaxAborts, m.options.MaxAborts)
		f.memory += m.flight.memory
		if m.flight.deadline.Before(f.deadline) {
			f.deadline = m.flight.deadline
		}
	}
	if !s.lane.writes { // A fetch waits at locks, so it must be cut short.
		f.deadline = f.began.Add(maxSharedTime)
	}
	f.begin()
	x.begin()
}

// giveUpSharing ends a shared transaction that is about to pause, if it has used up its time and cannot have committed.
func (x *transaction) giveUpSharing() bool {
	if x.shared == nil || time.Since(x.flight.began) < maxSharedTime || x.machine.InDoubt() {
		return false
	}
	x.machine.GiveUp(kvpb.Detail(kvpb.Reason_REASON_BUSY, "the shared transaction took too long; nothing was written"))
	return true
}

// finish gives each member its part of the result, or lets it run alone. f is the flight of the shared transaction.
func (s *sharedTxn) finish(f *flight, result transact.Result) {
	d, got := f.dispatcher, result.Response.GetTxn()
	if f.routerWrite != nil {
		f.routerWrite.End()
	}
	d.release(f)
	d.metrics.txns.recordAttempts(&result)
	startAll(d.lanes.end(s, !got.GetApplied()))
	if !s.lane.writes {
		unshareRecords(got.GetAnswers())
	}
	waited, answers, bytes := f.longestWait(), got.GetAnswers(), s.bytes+int64(got.SizeVT())
	hadNoEffect := !s.lane.writes || got != nil || result.Refusal() != transact.NotRefused
	for _, m := range s.members {
		switch {
		case got.GetApplied():
			response := m.responseOf(answers[:len(m.ops):len(m.ops)])
			answers = answers[len(m.ops):]
			m.inherit(f, waited, float64(m.flight.bytes+int64(response.SizeVT()))/float64(bytes))
			m.finish(&transact.Result{Response: response, Shards: result.Shards})
		// A caller with FailFast has a better way around locks than to abort the other members.
		case hadNoEffect && (result.Refusal() != transact.LockedOut || !m.options.FailFast):
			m.addCost(f.cost, float64(m.flight.bytes)/float64(s.bytes))
			m.flight.attempt()
		default:
			m.inherit(f, waited, float64(m.flight.bytes)/float64(s.bytes))
			m.finish(&transact.Result{Response: proto.CloneOf(result.Response), Shards: result.Shards, Conflict: result.Conflict})
		}
	}
}

// unshareRecords copies the records that answer several gets of one key, because a member may change its response.
func unshareRecords(answers []*kvpb.TxnAnswer) {
	seen := make(map[*kvpb.GetResponse]bool, len(answers))
	for _, a := range answers {
		if record := a.GetGet(); record != nil && seen[record] {
			a.Is = &kvpb.TxnAnswer_Get{Get: proto.CloneOf(record)}
		} else {
			seen[record] = true
		}
	}
}

func (m *member) responseOf(answers []*kvpb.TxnAnswer) *kvpb.Response {
	if m.flight.req.GetTxn() != nil {
		return &kvpb.Response{Answer: &kvpb.Response_Txn{Txn: &kvpb.TxnResponse{Succeeded: true, Applied: true, Answers: answers}}}
	}
	batch := &kvpb.BatchWriteResponse{Applied: true, Answers: make([]*kvpb.WriteAnswer, len(answers))}
	for i, a := range answers {
		batch.Answers[i] = a.GetWrite()
	}
	return &kvpb.Response{Answer: &kvpb.Response_BatchWrite{BatchWrite: batch}}
}

// inherit gives the member a part of the shared flight's cost, and what the slow log shows of that flight.
func (m *member) inherit(shared *flight, waited *kvpb.Wait, part float64) {
	f := m.flight
	m.addCost(shared.cost, part)
	f.attempts.Count, f.attempts.Route, f.attempts.Store = shared.attempts.Count, shared.attempts.Route, shared.attempts.Store
	f.roundTrip, f.took = shared.roundTrip, shared.took
	if waited.Duration() >= maxLaneWait {
		w := f.ownWaits()
		w.all.Add(waited)
		w.lastFailed = true
	}
}

func (m *member) addCost(all cost, part float64) {
	own := int(part * float64(all.work))
	m.flight.cost.work += own
	m.flight.cost.createdBytes += int(part * float64(all.createdBytes))
	work.TallyOf(m.flight.ctx).Add(work.Units(own))
}
