package sim

import (
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/engine/mem"
)

// Unless shape.quorumLoss is set, random faults destroy the logs of only a minority of each
// shard, so no shard needs a recovery. All other faults may hit all stores at once.

// injector injects random faults until it is stopped.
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
		p.someLeader().refuseConnections() // the other stores suspect this store without a crash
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

// stop stops a store gracefully and sometimes reboots its machine.
func (p *injector) stop(n *node) {
	if !n.up() {
		return
	}
	w := p.world
	n.stop(w.pd.formed && w.odds(0.5), func() { w.after(w.between(5*millisecond, 300*millisecond), n.start) })
}

// powerCut cuts the power of one machine or of all.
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

// restartSome brings back processes that died by themselves.
func (p *injector) restartSome() {
	for _, n := range p.world.nodes {
		if !n.up() && p.world.odds(0.5) {
			n.start()
		}
	}
}

// loseLog crashes a machine or deletes only its Raft log.
func (p *injector) loseLog(n *node) {
	if !n.up() || !p.world.canLoseLog(n) && !p.world.quorumLoss() {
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

// canLoseLog reports whether every shard keeps a majority, in every configuration still in
// use, if the store loses its log.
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

// mayHave returns the stores that may have a replica of the shard. Any of them may be a member in some configuration.
func (w *World) mayHave(id ident.ShardID) (nodes []*node) {
	for _, n := range w.nodes {
		if w.membership.mayHave(id, n.id) {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

// hasRejoined reports whether all members of the store's shards have applied the configuration
// with its new replica IDs.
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

// hasVoter reports whether n runs a replica of the reported shard whose configuration has only voters, and includes
// the reported replica.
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

// partition starts one of three kinds of temporary partition.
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
