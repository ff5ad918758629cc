package store

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/transport"
	"github.com/miruvor/miruvor/proto/peerpb"
	"github.com/miruvor/miruvor/shard"
)

// termChecks confirms the leadership of all shards in a merged scan page with one message for each peer store (R12a).
// A ReadIndex round would cost four messages for each shard, and keep all groups awake.
//
// A round of checks has these steps:
//
//  1. The worker takes all queued pages. For each of their shards it notes a shard.ReadPoint, which has the leader's
//     term and the index to read at.
//  2. The worker asks each store whether that store's voters are still in these terms.
//  3. A read point holds once a majority has confirmed its term, and its index is applied.
//  4. When all read points are decided, or the round times out, the pages go on. They leave out the shards whose read
//     points do not hold, and a router sends separate requests to these shards. So nothing is retried here.
//
// One round is in flight at a time. A page that arrives meanwhile never joins that round, because the round's read
// points and answers may be older than the page.
//
// The worker owns this state.
type termChecks struct {
	feature
	queued   []*Request
	inFlight []*Request
	round    uint64           // the number of the newest round
	open     []*replicaHandle // the replicas whose leadership is not confirmed yet
	endTick  uint64           // the tick at which the round times out
}

// confirmation is the state of a replica's leadership check, from the newest round of termChecks that included the
// replica.
type confirmation struct {
	shard.ReadPoint
	round   uint64
	awaited []ident.StoreID // the stores that were asked and have not answered
	missing int             // the confirmations that a majority still needs
	holds   bool
	at      readTime // when the read point became confirmed and applied
}

// advance ends the current round of term checks if its outcome is known, and starts the next round. It runs once in a
// turn.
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

// termQuestion lists the Raft terms that one other store is asked to confirm.
type termQuestion struct {
	store ident.StoreID
	check *peerpb.TermCheck
}

// addReplica adds a replica to the current round of term checks. It extends the questions to the stores of the
// shard's other voters, and returns all questions.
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

// answers reports whether a store is likely to answer a term check. The store must be live, and its heartbeats must
// say that its release supports term checks.
func (tc *termChecks) answers(store ident.StoreID) bool {
	return tc.worker.isLive(store) && tc.worker.liveness.of(store).checksTerms
}

// send queues the question or the answer of a term check. For an answer, the shard ID determines which worker of the
// receiving store gets the message.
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

// answer confirms or denies the Raft terms in another store's question, for the shards that belong to this worker.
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

// countAnswers counts a store's answer once for each shard, even if the answer arrives several times.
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

// endRound ends the current round of term checks and lets its scan pages go on. It returns false if some checks are
// undecided and the round has not timed out.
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

// decideReadPoint reports whether the replica's term check has a final outcome. Either a majority has confirmed the
// term and the read index is applied, or the check can no longer succeed.
func (h *replicaHandle) decideReadPoint() (decided bool) {
	c := &h.confirmation
	c.holds = c.missing <= 0 && h.raft.HasApplied(&c.ReadPoint)
	if c.holds {
		c.at = h.readTime(readTime{})
	}
	return c.holds || c.missing > len(c.awaited) || !h.raft.Upholds(&c.ReadPoint)
}

// close passes the waiting scan pages on to the readers' queue when the store stops. Store.release refuses them
// there.
func (tc *termChecks) close() {
	for _, r := range slices.Concat(tc.inFlight, tc.queued) {
		r.workerDone()
	}
}
