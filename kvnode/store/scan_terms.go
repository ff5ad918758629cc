package store

import (
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/transport"
	"github.com/miruvor/miruvor/proto/peerpb"
	"github.com/miruvor/miruvor/shard"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// termChecks confirms that this store still leads some shards, for the pages of scans, for cuts and for new watches. It
// needs only one message for each peer store (R12a). A ReadIndex round would cost four messages for each shard, and keep
// all groups awake.
//
// A round of checks has these steps:
//
//  1. The worker takes all queued requests. For each of their shards it notes a shard.ReadPoint, which has the leader's
//     term and the index to read at.
//  2. The worker asks each store whether that store's voters are still in these terms.
//  3. A shard may be read once a majority has confirmed the term, and the index is applied.
//  4. When every check has succeeded or failed, or the round times out, the requests go on. Each has its own fallback
//     for a shard whose check did not succeed, so nothing is retried here.
//
// One round is in flight at a time. A request that arrives meanwhile never joins that round, because the round's
// indexes and answers may be older than the request.
//
// The worker owns this state.
type termChecks struct {
	feature
	queued   []termWaiter
	inFlight []termWaiter
	round    uint64           // the number of the newest round of leadership checks
	open     []*replicaHandle // the replicas whose leadership is not confirmed yet
	endTick  uint64           // the tick at which the current round of leadership checks times out
}

// termWaiter is a request that waits for a round of [termChecks].
type termWaiter interface {
	// eachReplica visits the worker's replicas whose leadership must be confirmed.
	eachReplica(w *worker, visit func(*replicaHandle))
	// resume is called when the round has ended. The [confirmation] of each replica has the result.
	resume(w *worker)
	// abandon is called instead if the store stops.
	abandon()
}

// confirmation holds the progress of one replica's latest check in [termChecks].
type confirmation struct {
	shard.ReadPoint
	round   uint64
	awaited []ident.StoreID // the stores that were asked and have not answered
	missing int             // missing is how many more voters must confirm the leader's Raft term to make a majority.
	holds   bool
	// at is the time at which the leadership check succeeded. The scan uses it to decide which keys have expired.
	at readTime
}

// advance ends the current round if all results are known or the round has timed out. It then starts the next round if
// more requests are waiting. The worker calls it once in each turn.
func (tc *termChecks) advance() {
	for {
		if len(tc.inFlight) > 0 && !tc.endRound() {
			return
		}
		if len(tc.queued) == 0 {
			return
		}
		tc.startRound()
	}
}

func (tc *termChecks) startRound() {
	tc.inFlight, tc.queued = tc.queued, tc.inFlight
	tc.round = max(tc.round, tc.store.firstNumber()) + 1
	tc.endTick = tc.worker.ticks + uint64(tc.store.config.Raft.ElectionTicks)/2
	var questions []termQuestion
	add := func(h *replicaHandle) {
		if h.confirmation.round != tc.round {
			questions = tc.addReplica(h, questions)
		}
	}
	for _, r := range tc.inFlight {
		r.eachReplica(tc.worker, add)
	}
	for _, q := range questions {
		tc.send(q.store, ident.ShardID(q.check.Shards[0]), q.check)
	}
	tc.worker.flushMessages()
}

// termQuestion lists the Raft terms that one other store is asked to confirm.
type termQuestion struct {
	store ident.StoreID
	check *peerpb.TermCheck
}

// addReplica prepares to ask the other voters of h whether they are still in the Raft term of h. If a majority is, h
// still leads. "questions" holds one outgoing message for each store. addReplica adds the shard to the message for
// each voter's store, and returns the updated list.
func (tc *termChecks) addReplica(h *replicaHandle, questions []termQuestion) []termQuestion {
	round := tc.round
	made, ok := h.raft.ReadPoint()
	h.confirmation = confirmation{ReadPoint: made, round: round, awaited: h.confirmation.awaited[:0], missing: len(made.Voters) / 2}
	if !ok {
		return questions
	}
	tc.open = append(tc.open, h)
	for _, voter := range made.Voters {
		store := ident.PeerID(voter).Store()
		if store == tc.store.config.Store || !tc.worker.isLive(store) {
			continue
		}
		i := slices.IndexFunc(questions, func(q termQuestion) bool { return q.store == store })
		if i < 0 {
			i = len(questions)
			questions = append(questions, termQuestion{store, &peerpb.TermCheck{Round: round}})
		}
		check := questions[i].check
		check.Shards = append(check.Shards, uint64(h.shard))
		check.Generations = append(check.Generations, h.row.Generation)
		check.Replicas = append(check.Replicas, voter)
		check.Terms = append(check.Terms, made.Term)
		h.confirmation.awaited = append(h.confirmation.awaited, store)
	}
	return questions
}

// send queues a message that asks another store to confirm Raft terms, or that answers such a request. For an answer,
// the shard ID determines which worker of the receiving store gets the message.
func (tc *termChecks) send(store ident.StoreID, id ident.ShardID, check *peerpb.TermCheck) {
	from, to := ident.NewPeerID(tc.store.config.Store, tc.store.config.Boot, 1), ident.NewPeerID(store, 1, 1)
	o := tc.worker.outgoing(store)
	o.envelopes = append(o.envelopes, transport.Envelope{
		Shard: id, From: from, To: to, TermCheck: check, Message: raftmsg.Message{From: uint64(from), To: uint64(to)},
	})
}

// isTermQuestion reports whether the envelope asks this store to confirm the Raft terms of some shards. All workers
// must get such an envelope, because each answers for its own shards.
func isTermQuestion(m *transport.Envelope) bool { return len(m.TermCheck.GetShards()) > 0 }

func (tc *termChecks) receive(m *transport.Envelope) {
	if isTermQuestion(m) {
		tc.answer(m)
		return
	}
	if m.TermCheck.Round != tc.round {
		return // ignore an answer to an earlier round of leadership checks
	}
	tc.countAnswers(m.From.Store(), m.TermCheck.Confirmed, 1)
	tc.countAnswers(m.From.Store(), m.TermCheck.Denied, 0)
}

// answer tells another store whether this worker's replicas are still in the Raft terms that the store has asked
// about.
func (tc *termChecks) answer(m *transport.Envelope) {
	question := m.TermCheck
	answer := &peerpb.TermCheck{Round: question.Round}
	for i, id := range question.Shards {
		switch h := tc.worker.replicas[ident.ShardID(id)]; {
		case h != nil && h.permitted && h.raft.Supports(question.Generations[i], ident.PeerID(question.Replicas[i]), question.Terms[i]):
			answer.Confirmed = append(answer.Confirmed, id)
		case tc.store.workerOf(ident.ShardID(id)) == tc.worker:
			answer.Denied = append(answer.Denied, id)
		}
	}
	if len(answer.Confirmed)+len(answer.Denied) > 0 {
		tc.send(m.From.Store(), m.Shard, answer)
	}
}

// This store has asked another store to confirm that the given shards are still in the same Raft terms. countAnswers
// records the answer: "confirmations" is 1 for yes, and 0 for no. A duplicate answer is ignored.
func (tc *termChecks) countAnswers(from ident.StoreID, shards []uint64, confirmations int) {
	for _, id := range shards {
		h := tc.worker.replicas[ident.ShardID(id)]
		if h == nil || h.confirmation.round != tc.round {
			continue
		}
		if i := slices.Index(h.confirmation.awaited, from); i >= 0 {
			h.confirmation.awaited = slices.Delete(h.confirmation.awaited, i, i+1)
			h.confirmation.missing -= confirmations
		}
	}
}

// endRound tries to end the current round. The round ends once every leader has a result, or at a timeout. endRound
// then resumes the waiting requests, and returns true.
func (tc *termChecks) endRound() (ended bool) {
	tc.open = slices.DeleteFunc(tc.open, (*replicaHandle).decideReadPoint)
	if len(tc.open) > 0 && tc.worker.ticks < tc.endTick {
		return false
	}
	for _, r := range tc.inFlight {
		r.resume(tc.worker)
	}
	tc.open = slices.Delete(tc.open, 0, len(tc.open))
	tc.inFlight = slices.Delete(tc.inFlight, 0, len(tc.inFlight))
	return true
}

// Before a scan reads a replica, a majority must confirm the leader's Raft term, and the read index must be applied.
// decideReadPoint sets h.confirmation.holds if these conditions are met. It returns true if they are met or can no
// longer be met.
func (h *replicaHandle) decideReadPoint() (decided bool) {
	c := &h.confirmation
	c.holds = c.missing <= 0 && h.raft.HasApplied(&c.ReadPoint)
	if c.holds {
		c.at = h.readTime(readTime{})
	}
	return c.holds || c.missing > len(c.awaited) || !h.raft.Upholds(&c.ReadPoint)
}

func (tc *termChecks) close() {
	for _, r := range slices.Concat(tc.inFlight, tc.queued) {
		r.abandon()
	}
}
