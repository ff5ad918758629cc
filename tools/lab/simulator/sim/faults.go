package sim

import (
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/engine/mem"
)

// Unless shape.quorumLoss is set, random faults destroy the Raft logs of only a minority of each shard's replicas, so
// no shard needs a recovery. All other faults may hit all stores at once.

type injector struct {
	world   *World
	stopped bool
}

func (w *World) startInjector() *injector {
	p := &injector{world: w}
	w.network.faulty = true
	p.next()
	return p
}

func (p *injector) next() {
	if p.stopped {
		return
	}
	p.world.network.faulty = true
	p.inject()
	p.world.after(p.world.between(40*millisecond, 250*millisecond), p.next)
}

func (p *injector) inject() {
	w := p.world
	n := pick(w, w.nodes...)
	switch x := w.rng.IntN(100); {
	case x < 18:
		p.crash(n)
	case x < 26 && n.up():
		n.crashAfterSends = 1 + w.rng.IntN(30)
	case x < 32 && n.up():
		n.fault = &mem.Fault{Err: errInjected, Applied: w.odds(0.5)}
		n.faultAt = pick(w, mem.Commit, mem.Commit, mem.Commit, mem.Import, mem.DropSpace)
		n.faultAwaitsStaging = n.faultAt == mem.Commit && w.steps%2 == 0
	case x < 36:
		for _, each := range w.nodes {
			if w.odds(0.8) {
				losesLog := w.quorumLoss() && w.odds(0.5)
				w.after(w.between(0, 30*millisecond), func() {
					p.crash(each)
					if losesLog && !each.up() {
						each.machineCrash()
					}
				})
			}
		}
	case x < 56:
		p.partition()
	case x < 62:
		clear(w.network.cut)
	case x < 74:
		n.stall(applierLoop, w.between(20*millisecond, 300*millisecond))
	case x < 80:
		n.stall(workerLoop, w.between(20*millisecond, 300*millisecond))
	case x < 84:
		n.stall(recorderLoop, w.between(20*millisecond, 150*millisecond))
	case x < 86:
		n.stall(readerLoop, w.between(10*millisecond, 100*millisecond))
	case x < 88:
		n.stall(syncerLoop, w.between(100*millisecond, 600*millisecond))
	case x < 92:
		n.slowTicks = w.between(0, 15*millisecond)
	case x < 94:
		p.loseLog(n)
	case x < 97:
		p.stop(n)
	case w.shape.disk:
		p.powerCut()
	}
	if w.quorumLoss() && w.odds(0.1) {
		w.pd.failover()
	}
	if w.odds(0.1) {
		p.someLeader().refuseConnections() // make the other stores suspect a store that has not crashed
	}
	p.damageSomeCopy()
	p.restartSome()
}

func (p *injector) crash(n *node) {
	if !n.up() || p.stopped {
		return
	}
	n.crash()
	down := p.world.between(5*millisecond, 400*millisecond)
	if p.world.odds(0.2) {
		down = p.world.between(400*millisecond, 1500*millisecond)
	}
	p.world.after(down, n.start)
}

func (p *injector) stop(n *node) {
	if !n.up() {
		return
	}
	w := p.world
	n.stop(w.pd.formed && w.odds(0.5), func() { w.after(w.between(5*millisecond, 300*millisecond), n.start) })
}

func (p *injector) powerCut() {
	w := p.world
	struck := []*node{pick(w, w.nodes...)}
	if w.odds(0.5) {
		struck = w.nodes
	}
	w.powerCut(struck...)
	for _, n := range struck {
		w.after(w.between(5*millisecond, 300*millisecond), n.start)
	}
}

// restartSome restarts each simulated store that is down, with a probability of one half.
func (p *injector) restartSome() {
	for _, n := range p.world.nodes {
		if !n.up() && p.world.odds(0.5) {
			n.start()
		}
	}
}

// loseLog makes a simulated store lose its Raft log, and restarts the store later. It either cuts the machine's
// power, or kills the process and deletes the log.
func (p *injector) loseLog(n *node) {
	if !n.up() || (!p.world.canLoseLog(n) && !p.world.quorumLoss()) {
		return
	}
	if p.world.odds(0.5) {
		n.machineCrash()
	} else {
		n.crash()
		n.loseLog()
	}
	p.world.after(p.world.between(5*millisecond, 300*millisecond), n.start)
}

// canLoseLog reports whether every shard would keep a majority if the store n lost its Raft log.
//
// A shard's members may be changing. To be safe, canLoseLog treats a store as a member whenever etcd allows it to
// hold a replica.
func (w *World) canLoseLog(n *node) bool {
	if !w.pd.formed {
		return false
	}
	for _, each := range w.nodes {
		if each.lost && w.hasRejoined(each) {
			each.lost = false
		}
	}
	for _, id := range w.shardIDs() {
		lost := 0
		for _, each := range w.mayHave(id) {
			if each.lost || each == n {
				lost++
			}
		}
		if 2*lost >= w.shape.replicas {
			return false
		}
	}
	return true
}

// mayHave returns the stores that etcd allows to hold a replica of the shard. Any of them may be a member in one of
// the shard's Raft configurations.
func (w *World) mayHave(id ident.ShardID) (nodes []*node) {
	for _, n := range w.nodes {
		if w.membership.mayHave(id, n.id) {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

// A store that has lost its Raft log must rejoin its shards with new replica IDs. hasRejoined reports whether the
// store n has finished doing so. Every member of those shards must see n's new replica as a voter.
func (w *World) hasRejoined(n *node) bool {
	if !n.up() {
		return false
	}
	for _, own := range n.reports() {
		if own.State == pdpb.ReplicaState_REPLICA_STATE_REMOVED || !w.pd.records[own.Shard-1].Serves() {
			continue
		}
		for _, m := range w.shape.members[own.Shard-1] {
			if !w.nodes[m].hasVoter(own) {
				return false
			}
		}
	}
	return true
}

// hasVoter reports whether the store n sees the given replica as a voter of its shard. It returns false while a
// membership change is unfinished, that is, while the configuration is joint or has a learner. It also returns false
// if n's own replica is not running.
func (n *node) hasVoter(other *pdpb.ReplicaReport) bool {
	for _, r := range n.reports() {
		if r.Shard != other.Shard {
			continue
		}
		votes := false
		for _, p := range r.Peers {
			if p.Role != metapb.PeerRole_PEER_ROLE_VOTER {
				return false
			}
			votes = votes || p.Id == other.Peer
		}
		return votes && r.State == pdpb.ReplicaState_REPLICA_STATE_RUNNING
	}
	return false
}

// partition breaks network links for a while. It divides the stores into two sides, isolates one store, or cuts a few
// links in one direction.
func (p *injector) partition() {
	w := p.world
	net := w.network
	clear(net.cut)
	switch w.rng.IntN(3) {
	case 0:
		side := map[*node]bool{}
		for _, n := range w.nodes {
			side[n] = w.odds(0.5)
		}
		for _, a := range w.nodes {
			for _, b := range w.nodes {
				net.cut[link{a.id, b.id}] = side[a] != side[b]
			}
		}
	case 1:
		isolated := p.someLeader()
		net.isolate(isolated.id)
		if w.odds(0.3) {
			isolated.refuseConnections()
		}
	case 2:
		for range 3 {
			a, b := pick(w, w.nodes...), pick(w, w.nodes...)
			net.cut[link{a.id, b.id}] = true
		}
	}
	w.mark('P')
	w.tracef("partition %v", net.cut)
	w.after(w.between(50*millisecond, 900*millisecond), func() { clear(net.cut) })
}

// someLeader returns a random store, often one that leads a shard.
func (p *injector) someLeader() *node {
	w := p.world
	if w.odds(0.5) {
		if n := w.leader(pick(w, w.shardIDs()...)); n != nil {
			return n
		}
	}
	return pick(w, w.nodes...)
}
