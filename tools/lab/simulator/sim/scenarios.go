package sim

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/kvnode/transport"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// scenario is a scripted sequence of faults. Random faults find most bugs; scenarios reach
// those that need several rare events in a row.
type scenario struct {
	name  string
	begin func(w *World) // optional setup; runs before the shards' Raft groups start
	act   func(w *World) // the script itself; runs once the Raft groups have started
	chaos bool           // if set, the run goes on with random faults after the script
}

func (w *World) scenario() scenario {
	if w.shape.schedulers {
		return w.schedulerScenario()
	}
	if p := bankScenarioOf(w.seed); p != nil {
		return p.scenario()
	}
	if d := directedSplitOf(w.seed); d != nil {
		return d.scenario(w)
	}
	if w.shape.splits {
		return w.etcd.addTo(pick(w, splitScenarios()...))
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
		if w.seed%4 == 3 && !w.shape.early {
			return scenario{name: "suspension", act: suspendedMachines, chaos: true}
		}
		if w.seed%3 == 0 {
			return scenario{name: "guarded transfers", begin: startTransfers, chaos: true}
		}
		return scenario{name: "chaos", chaos: true}
	}
	p.chaos = w.odds(0.3)
	return p
}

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

// awaitWrites runs the simulation until targetShard has applied the given number of further writes, or the time limit
// has passed.
func (w *World) awaitWrites(by int, limit Time) {
	h := w.checker.history(targetShard)
	end := len(h.effects) + by
	w.until(limit, func() bool { return len(h.effects) >= end })
}

// deposedReader tests that a deposed leader serves no outdated value. It isolates the leader and slows its Raft
// ticks, so that it steps down late. It then writes at the new leader, and reads at the old one.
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

// lateRound tests that old heartbeat responses cannot confirm a new read. It holds back the responses of one read
// round, and deposes the leader without its knowledge. It then sends that leader another read, and delivers the old
// responses.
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
		// Wait a random time before delivering the old heartbeat responses. In some runs the leader is then still
		// waiting for them, and in others it has given up.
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

// read sends two requests to the store n, even if n is not the leader. One is a get, and the other is a scan of
// several shards. It does not wait for the responses.
func (w *World) read(n *node) {
	c := newClient(w, 1001)
	c.pinnedStore = n.id
	c.do(&operation{shard: targetShard, kind: get, key: "1/0"}, func(*operation) {})
	w.scanMerged(n)
}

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

// lostLog tests that committed entries survive the loss of one Raft log. Only the leader and one follower have the
// entries. That follower loses its log before applying them, and the leader crashes.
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

// lateRequest tests that an outdated request to join a Raft group cannot bring back an old replica ID. It deletes a
// store's log twice, so that the store rejoins twice, each time with a new ID. It then delivers up to ten of the
// earliest join requests again.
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

// awaitCandidates makes the network hold back all vote requests of targetShard, so that two members campaign in the
// same term.
func awaitCandidates(w *World) {
	// A shard below the floor needs a leader before the scenario could begin.
	w.releases.ofNewShards = max(w.releases.ofNewShards, level.Oldest)
	_, _, voter := w.candidates()
	w.network.filter = func(l link, m *transport.Envelope) verdict {
		switch {
		case m.Shard != targetShard:
		case m.Message.Type == raftpb.MsgVote:
			// Stop the sender's ticks, so that it stays a candidate in this term. Otherwise it would time out and
			// start another election.
			w.nodes[l.from-1].ticksPaused = true
			return hold
		case m.Message.Reject && l.from != voter.id && l.to != voter.id:
			// Drop rejections between the two candidates, to keep both in the same term. A candidate that learnt its
			// rival's term from a rejection would campaign in a higher one.
			return drop
		}
		return deliver
	}
}

// candidates assigns three members of targetShard their roles in a contested election: two candidates and a voter.
// The shard's first member is a candidate, because it campaigns as soon as it starts.
func (w *World) candidates() (first, second, voter *node) {
	m := w.shape.members[targetShard-1]
	return w.nodes[m[0]], w.nodes[m[1]], w.nodes[m[2]]
}

// secondVote tests that a replica does not vote twice in one term. The replica votes for one candidate, and then
// restarts after a crash or a clean stop. A second candidate then asks it for a vote in the same term.
func secondVote(w *World) {
	first, second, voter := w.candidates()
	net := w.network
	asks := func(from *node) func(l link, m *raftmsg.Message) bool {
		return func(l link, m *raftmsg.Message) bool {
			return m.Type == raftpb.MsgVote && l == link{from.id, voter.id}
		}
	}
	w.advance(2 * tick) // time for all replicas to become active
	voter.ticksPaused = true
	if !w.until(500*millisecond, func() bool { return net.isHolding(asks(first)) && net.isHolding(asks(second)) }) {
		w.tracef("the members do not campaign in one term")
	}
	net.filter = func(l link, m *transport.Envelope) verdict {
		if m.Shard == targetShard && (l.from == first.id || m.Message.Type != raftpb.MsgVoteResp) {
			return drop // Keep the other members from learning that the first candidate has won the election.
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
