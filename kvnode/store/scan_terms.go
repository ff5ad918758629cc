package store

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/transport"
	"github.com/miruvor/miruvor/proto/peerpb"
	"github.com/miruvor/miruvor/shard"
)

// termChecks confirm the shards of merged pages with one message for each peer store (R12a). A
// ReadIndex round would cost four messages for each shard, and keep all groups awake.
//
// A round has these steps:
//
//  1. The worker takes all queued pages, and notes a shard.ReadPoint for each of their shards.
//  2. It asks each store whether its voters are still in the terms of these read points.
//  3. A read point holds once a majority has confirmed it, and its index is applied.
//  4. When all read points are decided, or the round times out, the pages go on. They leave out the
//     shards whose read points do not hold, and a router asks these singly. So nothing is retried here.
//
// One round is in flight at a time. A page that arrives meanwhile never joins it, because the read points
// and answers may be older than the page.
//
// Owned by the worker.
type termChecks struct {
	feature
	queued   []*Request
	inFlight []*Request
	round    uint64           // the number of the newest round
	open     []*replicaHandle // the replicas whose read points are undecided
	endTick  uint64           // at which the round times out
}

// confirmation is a replica's read point in the newest round that has needed it.
type confirmation struct {
	shard.ReadPoint
	round   uint64
	awaited []ident.StoreID // the stores that were asked and have not answered
	missing int             // the confirmations that a majority still needs
	holds   bool
	at      readTime // when the read point became confirmed and applied
}

// advance ends the round if it is decided, and starts the next. It runs once in a turn.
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
	for _, r := range tc.inFlight {
		for one := range r.merged.shardsOf(tc.worker) {
			if h := one.replica; one.needsRound && h.confirmation.round != tc.round {
				questions = tc.addReplica(h, questions)
			}
		}
	}
	for _, q := range questions {
		tc.send(q.store, ident.ShardID(q.check.Shards[0]), q.check)
	}
	tc.worker.flushMessages()
}

// termQuestion is what a round asks of one store.
type termQuestion struct {
	store ident.StoreID
	check *peerpb.TermCheck
}

// addReplica adds a replica to the round, and its other voters to the questions.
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
		if store == tc.store.config.Store || !tc.answers(store) {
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

// answers reports whether a store is likely to answer: it is live, and its heartbeats say that it knows term
// checks.
func (tc *termChecks) answers(store ident.StoreID) bool {
	return tc.worker.isLive(store) && tc.worker.liveness.of(store).checksTerms
}

// send queues a question or an answer. The shard selects the worker that gets an answer.
func (tc *termChecks) send(store ident.StoreID, id ident.ShardID, check *peerpb.TermCheck) {
	from, to := ident.NewPeerID(tc.store.config.Store, tc.store.config.Boot, 1), ident.NewPeerID(store, 1, 1)
	o := tc.worker.outgoing(store)
	o.envelopes = append(o.envelopes, transport.Envelope{
		Shard: id, From: from, To: to, TermCheck: check, Message: raftpb.Message{From: uint64(from), To: uint64(to)},
	})
}

// isTermQuestion reports whether the envelope holds the question of a term check. All workers must get such an
// envelope.
func isTermQuestion(m *transport.Envelope) bool { return len(m.TermCheck.GetShards()) > 0 }

func (tc *termChecks) receive(m *transport.Envelope) {
	if isTermQuestion(m) {
		tc.answer(m)
		return
	}
	if m.TermCheck.Round != tc.round {
		return // the round has ended
	}
	tc.countAnswers(m.From.Store(), m.TermCheck.Confirmed, 1)
	tc.countAnswers(m.From.Store(), m.TermCheck.Denied, 0)
}

// answer answers for the shards that belong to this worker.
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

// countAnswers counts a store's answer once for each shard, however often it arrives.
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

// endRound passes on the pages of the round, unless it must wait longer.
func (tc *termChecks) endRound() (ended bool) {
	tc.open = slices.DeleteFunc(tc.open, (*replicaHandle).decideReadPoint)
	if len(tc.open) > 0 && tc.worker.ticks < tc.endTick {
		return false
	}
	for _, r := range tc.inFlight {
		tc.worker.scans.confirmShards(r)
	}
	tc.open = slices.Delete(tc.open, 0, len(tc.open))
	tc.inFlight = slices.Delete(tc.inFlight, 0, len(tc.inFlight))
	return true
}

// decideReadPoint reports whether the outcome of the replica's read point is final: either it is confirmed and
// applied, or it no longer can be.
func (h *replicaHandle) decideReadPoint() (decided bool) {
	c := &h.confirmation
	c.holds = c.missing <= 0 && h.raft.HasApplied(&c.ReadPoint)
	if c.holds {
		c.at = h.readTime(readTime{})
	}
	return c.holds || c.missing > len(c.awaited) || !h.raft.Upholds(&c.ReadPoint)
}

// close passes on the pages of a store that stops. Store.release refuses them.
func (tc *termChecks) close() {
	for _, r := range slices.Concat(tc.inFlight, tc.queued) {
		r.workerDone()
	}
}
