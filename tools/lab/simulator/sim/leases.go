package sim

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/kvnode/transport"
	"github.com/miruvor/miruvor/shard"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// In runs with leases, the stores' clocks and tickers drift apart as far as leases allow.

// drift returns by how many percent the simulated machine's clock runs slow. A negative value means that it runs
// fast.
func (n *node) drift() Time {
	const most = 10
	return Time(int(uint64(n.id)*37+n.world.seed)%(2*most+1) - most)
}

// boottime reads the clock by which the simulated store measures leases. This clock never pauses.
func (n *node) boottime() shard.Instant {
	return shard.Instant(int64(n.id)*1_000_000_000 + int64(n.world.now*1000*100/(100+n.drift())))
}

// leaseScenarios returns scenarios that depose a leader with a lease, without that leader noticing.
func leaseScenarios() []scenario {
	return []scenario{
		{name: "expired lease", act: expiredLease},
		{name: "late lease", act: lateLease},
		{name: "lease after transfer", act: leaseAfterTransfer},
		{name: "restart during lease", act: restartDuringLease},
		{name: "refusal during lease", act: refusalDuringLease},
	}
}

// renewLease sends reads to a leader so that it renews its lease.
func (w *World) renewLease(leader *node, d Time) { w.readOften(leader, w.now+d, nil) }

// readOften reads at a node every few milliseconds, until the given time or until the optional condition is true.
func (w *World) readOften(n *node, end Time, holds func() bool) {
	for w.now < end && w.failure == "" && (holds == nil || !holds()) {
		w.read(n)
		w.advance(w.between(millisecond, 4*millisecond))
	}
}

// readAcrossFailover reads at the old leader before and after its successor's first write.
func (w *World) readAcrossFailover(leader *node) {
	w.readOften(leader, w.now+400*millisecond, func() bool { return w.leader(targetShard) != leader })
	if w.writeAtSuccessor(leader) {
		w.readOften(leader, w.now+100*millisecond, nil)
	}
	w.network.heal()
}

// expiredLease isolates a leader during reads. The lease must expire even if the leader's
// ticker is paused and it does not step down.
func expiredLease(w *World) {
	w.advance(w.between(20*millisecond, 200*millisecond))
	leader, _ := w.roles()
	if leader == nil {
		return
	}
	w.renewLease(leader, w.between(20*millisecond, 100*millisecond))
	leader.ticksPaused = w.odds(0.5)
	if w.odds(0.3) {
		leader.stall(readerLoop, w.between(50*millisecond, 300*millisecond))
	}
	w.network.isolate(leader.id)
	w.readAcrossFailover(leader)
	leader.ticksPaused = false
}

// lateLease tests that late heartbeat responses do not give a deposed leader a valid lease. It holds back the
// responses to a read round until there is a new leader, and then reads at the old leader.
func lateLease(w *World) {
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
	w.readOften(leader, w.now+200*millisecond, func() bool { return len(net.held) > 0 })
	leader.ticksPaused = true
	net.isolate(leader.id)
	if w.writeAtSuccessor(leader) {
		net.release(func(link, *raftmsg.Message) bool { return true })
		w.readOften(leader, w.now+50*millisecond, nil)
	}
	leader.ticksPaused = false
	net.heal()
}

// leaseAfterTransfer tests that a leader stops using its lease when it transfers its leadership. It starts a
// transfer, drops all messages to the old leader, and keeps reading at that leader.
func leaseAfterTransfer(w *World) {
	w.advance(w.between(20*millisecond, 200*millisecond))
	leader, _ := w.roles()
	if leader == nil {
		return
	}
	w.renewLease(leader, w.between(20*millisecond, 60*millisecond))
	asked := false
	w.network.filter = func(l link, m *transport.Envelope) verdict {
		asked = asked || (m.Shard == targetShard && m.Message.Type == raftpb.MsgTimeoutNow)
		if asked && l.to == leader.id {
			return drop
		}
		return deliver
	}
	incarnation := leader.incarnation
	leader.stepper.Depart()
	leader.kick()
	w.readAcrossFailover(leader)
	if leader.incarnation == incarnation {
		// Restart the store to undo the call of Depart above. Otherwise the store would go on transferring every
		// leadership that it gets.
		leader.crash()
	}
	leader.start()
}

// restartDuringLease tests that a restarted follower does not vote while the leader's lease may still be valid. It
// restarts one follower, isolates the leader, and lets the other follower campaign. Writes are paused, so that the
// candidate's log is current enough to win.
func restartDuringLease(w *World) {
	w.advance(w.between(20*millisecond, 200*millisecond))
	leader, followers := w.roles()
	if leader == nil {
		return
	}
	victim, rival := followers[0], followers[1]
	w.clientsPaused = true
	defer func() { w.clientsPaused = false }()
	w.renewLease(leader, 60*millisecond)
	asks := func(l link, m *raftmsg.Message) bool {
		return m.Type == raftpb.MsgPreVote && l == link{rival.id, victim.id}
	}
	net := w.network
	net.filter = func(l link, m *transport.Envelope) verdict {
		switch {
		case m.Shard != targetShard:
		case l == link{leader.id, rival.id}, l == link{rival.id, leader.id}:
			return drop
		case asks(l, &m.Message):
			return hold
		}
		return deliver
	}
	w.readOften(leader, w.now+400*millisecond, func() bool { return net.isHolding(asks) })
	if !victim.up() || !leader.up() {
		return
	}
	if w.odds(0.5) {
		victim.stopNow(false)
	} else {
		victim.crash()
	}
	victim.start()
	net.isolate(leader.id)
	leader.ticksPaused = true
	w.advance(tick + tick/5) // the restarted replica is active only after its first tick
	net.filter, asks = nil, func(link, *raftmsg.Message) bool { return true }
	net.release(asks)
	w.readAcrossFailover(leader)
	leader.ticksPaused = false
}
