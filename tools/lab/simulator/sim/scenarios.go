package sim

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/kvnode/transport"
)

// scenario is a scripted sequence of faults. Random faults find most bugs; scenarios reach
// those that need several rare events in a row.
type scenario struct {
	name  string
	begin func(w *World) // runs before the shards are formed
	act   func(w *World) // runs after the shards are formed
	chaos bool           // random faults follow the scenario
}

// scenario draws the scenario of a seed.
func (w *World) scenario() scenario {
	if p := bankScenarioOf(w.seed); p != nil {
		return p.scenario()
	}
	if d := directedSplitOf(w.seed); d != nil {
		return d.scenario(w)
	}
	if w.shape.splits {
		return pick(w, splitScenarios()...)
	}
	p := pick(w,
		scenario{}, scenario{}, scenario{},
		scenario{name: "slow successor", act: slowSuccessor},
		scenario{name: "slow successor", act: slowSuccessor},
		scenario{name: "slow successor", act: slowSuccessor},
		scenario{name: "late round", act: lateRound},
		scenario{name: "deposed reader", act: deposedReader},
		scenario{name: "lost log", act: lostLog},
		scenario{name: "broken link", act: brokenLink},
		scenario{name: "crash after ack", act: crashAfterAck},
		scenario{name: "slow clock", begin: unevenClocks, act: slowClock},
		scenario{name: "skewed clock", act: skewedClock}, scenario{name: "skewed clock", act: skewedClock},
		scenario{name: "late request", act: lateRequest},
		scenario{name: "left behind", act: leftBehind}, scenario{name: "left behind", act: leftBehind},
		scenario{name: "planned reboot", act: plannedReboot},
		scenario{name: "log loss after stop", act: logLossAfterStop},
		scenario{name: "total power loss", act: totalPowerLoss},
		scenario{name: "second vote", begin: awaitCandidates, act: secondVote},
	)
	if w.shape.moves {
		return w.movingScenario()
	}
	if w.seed%4 == 1 && w.canLoseWindow() {
		return scenario{name: "lost window", act: lostWindow}
	}
	if w.changesDurability() {
		w.durability.enabled = true
		return scenario{name: "durability changes", act: changeDurability}
	}
	if changesLeases(w) {
		w.durability.changesLeases = true
		return scenario{name: "lease changes", act: changeLeases, chaos: w.odds(0.3)}
	}
	if w.quorumLoss() {
		p = pick(w, scenario{}, scenario{}, scenario{name: "majority log loss", act: majorityLogLoss}, scenario{name: "majority log loss", act: majorityLogLoss},
			scenario{name: "without leader", act: withoutLeader}, scenario{name: "without later leader", act: withoutLaterLeader},
			scenario{name: "without fast follower", act: withoutFastFollower})
		p.chaos = p.act != nil && w.odds(0.3)
		if w.odds(0.2) {
			p = scenario{name: "power fails again", act: powerFailsAgain}
		}
		if p.act != nil && !w.shape.early {
			return p
		}
	}
	if w.shape.tinyLog && w.shape.retain <= 4<<10 && w.odds(0.3) {
		p = scenario{name: "snapshot under load", act: snapshotUnderLoad}
	}
	if w.shape.leases && w.odds(0.4) {
		p = pick(w, leaseScenarios()...)
	}
	if w.shape.quiesceAfter > 0 && w.odds(0.2) {
		p = pick(w, quiesceScenarios()...)
	}
	if p.act == nil && !w.quorumLoss() && w.releases.level < level.Newest {
		p = scenario{name: "two releases", act: twoReleases}
	}
	if p.act == nil || w.shape.early || w.shape.replicas != 3 {
		if w.seed%5 == 2 && w.canRestoreOldCopy() {
			return scenario{name: "old copy", act: func(w *World) { restoreOldCopy(w) }, chaos: true}
		}
		if all := hungDiskScenarios(); w.seed%3 == 1 && !w.shape.early && w.shape.replicas > 1 {
			return all[w.seed/3%uint64(len(all))]
		}
		if w.seed%3 == 0 {
			return scenario{name: "guarded transfers", begin: startTransfers, chaos: true}
		}
		return scenario{name: "chaos", chaos: true}
	}
	p.chaos = w.odds(0.3)
	return p
}

// movingScenario draws the scenario of a run in which replicas move.
func (w *World) movingScenario() scenario {
	switch {
	case !w.quorumLoss():
		return scenario{name: "moves", act: startMoving, chaos: true}
	case w.odds(0.5):
		return scenario{name: "moves and quorum loss", act: startMoving, chaos: true}
	}
	return scenario{name: "moves and majority log loss", act: func(w *World) { startMoving(w); majorityLogLoss(w) }, chaos: w.odds(0.3)}
}

// focusClients directs all clients at one key.
func (w *World) focusClients() {
	for _, c := range w.clients {
		c.hotKey = true
	}
}

func (w *World) spreadClients() {
	for _, c := range w.clients {
		c.hotKey, c.pinnedStore = false, 0
	}
}

// targetShard is the shard that scenarios act on.
const targetShard = ident.ShardID(1)

// roles waits for a leader of targetShard and returns it with its followers, or nil.
func (w *World) roles() (leader *node, followers []*node) {
	if !w.until(second, func() bool { return w.leader(targetShard) != nil }) {
		return nil, nil
	}
	leader = w.leader(targetShard)
	for _, m := range w.shape.members[targetShard-1] {
		if n := w.nodes[m]; n != leader {
			followers = append(followers, n)
		}
	}
	return leader, followers
}

// awaitWrites waits until the shard's history has grown.
func (w *World) awaitWrites(by int, limit Time) {
	h := w.checker.history(targetShard)
	end := len(h.effects) + by
	w.until(limit, func() bool { return len(h.effects) >= end })
}

// deposedReader isolates a leader with a slow ticker, writes at its successor, and reads at
// the old leader.
func deposedReader(w *World) {
	w.advance(w.between(20*millisecond, 200*millisecond))
	leader, _ := w.roles()
	if leader == nil {
		return
	}
	w.focusClients()
	leader.slowTicks = w.between(5*millisecond, 30*millisecond)
	w.network.isolate(leader.id)
	if w.writeAtSuccessor(leader) {
		w.read(leader)
		w.advance(50 * millisecond)
	}
	w.network.heal()
	w.spreadClients()
	deposedScanner(w)
}

// lateRound holds back the responses to a read round, and deposes the leader without its knowledge. It delivers the
// old responses during that leader's next read.
func lateRound(w *World) {
	w.advance(w.between(20*millisecond, 200*millisecond))
	leader, _ := w.roles()
	if leader == nil {
		return
	}
	net := w.network
	net.filter = func(l link, m *transport.Envelope) verdict {
		if m.Shard == targetShard && l.to == leader.id && m.Message.Type == raftpb.MsgHeartbeatResp && len(m.Message.Context) > 0 {
			return hold
		}
		return deliver
	}
	w.read(leader)
	w.until(200*millisecond, func() bool { return len(net.held) > 0 })
	net.isolate(leader.id)
	leader.slowTicks = w.between(5*millisecond, 40*millisecond)
	if w.writeAtSuccessor(leader) {
		w.read(leader)
		// The held responses arrive either during their own read round, or after that round has timed out.
		w.advance(w.between(5*millisecond, 150*millisecond))
		late := slices.Clone(net.held)
		for range 20 {
			for _, p := range late {
				net.arrive(p)
			}
			w.advance(10 * millisecond)
		}
	}
	net.heal()
	deposedScanner(w)
}

// writeAtSuccessor waits for a new leader and writes to it. It reports whether the write
// succeeded while the former leader still claims to lead.
func (w *World) writeAtSuccessor(former *node) bool {
	w.until(400*millisecond, func() bool { return w.leader(targetShard) != former })
	successor := w.leader(targetShard)
	if successor == nil || successor == former {
		return false
	}
	c := newClient(w, 1000)
	c.pinnedStore = successor.id
	acknowledged := false
	c.do(&operation{shard: targetShard, kind: put, key: "1/0"}, func(o *operation) { acknowledged = o.outcome == answered })
	w.until(100*millisecond, func() bool { return acknowledged })
	return acknowledged && former.claimsToLead()
}

// read begins a get and a merged scan at a store, whether it leads or not.
func (w *World) read(n *node) {
	c := newClient(w, 1001)
	c.pinnedStore = n.id
	c.do(&operation{shard: targetShard, kind: get, key: "1/0"}, func(*operation) {})
	w.scanMerged(n)
}

// claimsToLead reports whether the node's replica of the shard leads in its own view.
func (n *node) claimsToLead() bool {
	for _, r := range n.reports() {
		if ident.ShardID(r.Shard) == targetShard {
			return r.Leader == r.Peer
		}
	}
	return false
}

// slowSuccessor kills a leader whose followers lag in applying, and reads at the new leader
// before it has caught up.
func slowSuccessor(w *World) {
	w.advance(w.between(20*millisecond, 200*millisecond))
	leader, followers := w.roles()
	if leader == nil {
		return
	}
	w.focusClients()
	for _, n := range followers {
		n.stall(applierLoop, w.between(300*millisecond, 700*millisecond))
	}
	w.awaitWrites(5, w.between(20*millisecond, 100*millisecond))
	leader.crash()
	if w.until(400*millisecond, func() bool { return w.leader(targetShard) != nil }) {
		w.readOften(w.leader(targetShard), w.now+100*millisecond, nil)
	}
	leader.start()
	w.spreadClients()
}

// lostLog lets a follower acknowledge entries without applying them, deletes its log and
// crashes the leader. The other follower lacks those entries.
func lostLog(w *World) {
	w.advance(w.between(20*millisecond, 200*millisecond))
	leader, followers := w.roles()
	if leader == nil || !w.canLoseLog(followers[0]) {
		return
	}
	victim, lagging := followers[0], followers[1]
	w.network.isolate(lagging.id)
	victim.stall(applierLoop, second)
	w.awaitWrites(5, w.between(30*millisecond, 150*millisecond))
	victim.crash()
	victim.loseLog()
	leader.crash()
	w.network.heal()
	victim.start()
	w.advance(w.between(300*millisecond, 800*millisecond))
	if w.odds(0.5) {
		victim.crash() // the victim crashes again before it can rejoin
	}
	leader.start()
	victim.start()
}

// lateRequest deletes a store's log twice. After the store has rejoined with its third replica ID, the join requests
// for its second ID arrive again.
func lateRequest(w *World) {
	w.advance(w.between(20*millisecond, 200*millisecond))
	leader, followers := w.roles()
	if leader == nil {
		return
	}
	victim := followers[0]
	var late []packet
	for range 2 {
		if !w.canLoseLog(victim) {
			return
		}
		victim.crash()
		victim.loseLog()
		victim.start()
		w.network.filter = func(l link, m *transport.Envelope) verdict {
			if m.Join && len(late) < 10 {
				late = append(late, packet{l, copied(*m)})
			}
			return deliver
		}
		w.until(500*millisecond, func() bool { return w.hasRejoined(victim) })
	}
	for _, p := range late {
		w.network.arrive(p)
		w.advance(w.between(millisecond, 2*tick))
	}
	w.network.heal()
}

// crashAfterAck crashes a follower right after it acknowledges an entry, and then the leader.
// The other follower lacks the entry.
func crashAfterAck(w *World) {
	w.advance(w.between(20*millisecond, 200*millisecond))
	leader, followers := w.roles()
	if leader == nil {
		return
	}
	w.focusClients()
	victim, lagging := followers[0], followers[1]
	w.network.isolate(lagging.id)
	w.awaitWrites(3, 100*millisecond)
	victim.crashAfterSends = 1 + w.rng.IntN(4)
	w.until(200*millisecond, func() bool { return !victim.up() })
	w.advance(w.between(5*millisecond, 20*millisecond))
	leader.crash()
	w.network.heal()
	victim.start()
	w.advance(w.between(300*millisecond, 600*millisecond))
	leader.start()
	w.spreadClients()
}

// awaitCandidates holds all vote requests, so that two members campaign in one term.
func awaitCandidates(w *World) {
	_, _, voter := w.candidates()
	w.network.filter = func(l link, m *transport.Envelope) verdict {
		switch {
		case m.Shard != targetShard:
		case m.Message.Type == raftpb.MsgVote:
			w.nodes[l.from-1].ticksPaused = true // the sender stays a candidate
			return hold
		case m.Message.Reject && l.from != voter.id && l.to != voter.id:
			return drop // otherwise one candidate would hear of the other's term
		}
		return deliver
	}
}

// candidates returns two candidates and a voter. The shard's first member campaigns at once.
func (w *World) candidates() (first, second, voter *node) {
	m := w.shape.members[targetShard-1]
	return w.nodes[m[0]], w.nodes[m[1]], w.nodes[m[2]]
}

// secondVote lets the voter elect the first candidate, and then restarts the voter in a random way. The second
// candidate then asks the voter for a vote in the same term.
func secondVote(w *World) {
	first, second, voter := w.candidates()
	net := w.network
	asks := func(from *node) func(l link, m *raftpb.Message) bool {
		return func(l link, m *raftpb.Message) bool {
			return m.Type == raftpb.MsgVote && l == link{from.id, voter.id}
		}
	}
	w.advance(2 * tick) // all are awake now
	voter.ticksPaused = true
	if !w.until(500*millisecond, func() bool { return net.isHolding(asks(first)) && net.isHolding(asks(second)) }) {
		w.tracef("the members do not campaign in one term")
	}
	net.filter = func(l link, m *transport.Envelope) verdict {
		if m.Shard == targetShard && (l.from == first.id || m.Message.Type != raftpb.MsgVoteResp) {
			return drop // hide the result of the election
		}
		return deliver
	}
	net.release(asks(first))
	h := w.checker.history(targetShard)
	if w.until(100*millisecond, func() bool { return len(h.leaders) > 0 }) {
		if w.odds(0.5) {
			voter.stopNow(true)
		} else {
			voter.crash()
		}
		voter.ticksPaused = false
		w.advance(w.between(millisecond, 20*millisecond))
		voter.start()
		w.advance(12*tick + 2*tick)
		net.release(asks(second))
		w.advance(50 * millisecond)
	}
	net.heal()
	for _, n := range w.nodes {
		n.ticksPaused = false
	}
}
