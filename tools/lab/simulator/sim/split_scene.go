package sim

import (
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// directedSplit is a scripted scenario that steers a split of targetShard into one particular situation, such as a
// crash during the copy.
//
// The scenario runs on three stores, without random faults. The seed decides only the timing and the settings. The
// run fails if the intended situation does not arise.
type directedSplit struct {
	name  string
	shape func(w *World, s *shape) // shape, if set, adjusts the run's parameters before the cluster is created.
	act   func(s *scene)
}

func directedSplits() []directedSplit {
	return []directedSplit{
		{name: "split with power failure", shape: logOnDisk, act: splitWithPowerFailure},
		{name: "split from level 1", shape: firstLevel, act: splitFromFirstLevel},
		{name: "crash while copying", act: crashWhileCopying},
		{name: "crash while following", act: crashWhileFollowing},
		{name: "copies that differ", act: copiesThatDiffer},
		{name: "rejoin before the end", act: rejoinBeforeTheEnd},
		{name: "retry at a child", act: retryAtAChild},
		{name: "late EndShard", act: lateEndShard},
		{name: "slow leader with a lease", shape: fastWithLeases, act: slowLeaderWithALease},
		{name: "end without a driver", act: endWithoutADriver},
		{name: "slow followers at the end", act: slowFollowers},
		{name: "stuck follower at the end", act: stuckFollower},
		{name: "proof on a follower alone", act: proofOnAFollower},
		{name: "proof on the leader alone", act: proofOnTheLeader},
		{name: "proof without any copy", shape: shortLog, act: proofWithoutAnyCopy},
		{name: "child sealed before it begins", shape: shortLog, act: childSealedEarly},
		{name: "one child without any state", act: childWithoutState},
		{name: "etcd older than the split", act: etcdOlderThanTheSplit},
		{name: "calls across a split", act: callsAcrossASplit},
		{name: "calls across a split and back", act: callsAcrossASplitAndBack},
	}
}

// directedSplitOf returns the scripted split scenario for a seed, or nil. About half of the seeds above SplitSeeds
// have one.
//
// The seeds cycle through the scenarios. The cycle's length is odd, so a test that runs only every fourth seed still
// covers all scenarios.
func directedSplitOf(seed uint64) *directedSplit {
	all := directedSplits()
	slot := (seed - SplitSeeds) % uint64(2*len(all)+1)
	if seed < SplitSeeds || seed >= EtcdSeeds || slot%2 == 0 {
		return nil
	}
	return &all[slot/2]
}

// reshape adjusts the run's parameters for a scripted split. It turns off everything that could disturb the script,
// such as replica moves.
func (d *directedSplit) reshape(w *World, s *shape) {
	s.stores, s.replicas, s.shards, s.members = 3, 3, 1, [][]int{w.rng.Perm(3)}
	s.moves, s.quorumLoss, s.largeValues, s.lazy = false, false, false, false
	s.tinyLog, s.retain, s.clients = false, 1<<20, 2
	s.chunkBytes = max(s.chunkBytes, 512)
	if d.shape != nil {
		d.shape(w, s)
	}
}

func (d *directedSplit) scenario(w *World) scenario {
	return scenario{name: d.name, chaos: w.odds(0.15), act: func(w *World) {
		s := &scene{World: w}
		w.splits.withholds = s.withholds
		d.act(s)
		w.splits.withholds, w.splits.random = nil, true
	}}
}

// scene is the state of a scripted split scenario. A scenario need not check each step for failure: once the run has
// failed, no more events run, and later failures are ignored.
type scene struct {
	*World
	// These fields hold the leader and followers of the parent shard, and the children of the latest attempt to split
	// it.
	leader    *node
	followers []*node
	children  []ident.ShardID

	// holding is set while the scenario keeps a split from finishing. Two instructions of the driver are then not
	// delivered: RaiseFence, and EndShard.
	holding bool
	// An EndShard instruction tells a split's parent to hand its keys to the children. endShard is the first such
	// instruction that the scenario has held back.
	endShard *pdpb.Order
	keys     int // a counter that makes the keys from newKey unique
}

const sceneTimeout = 5 * second

// await runs events until the condition holds, and stops right after the event that made it true.
func (s *scene) await(what string, holds func() bool) {
	if !s.until(sceneTimeout, holds) {
		s.fail("the scenario waits in vain until %s; %s", what, s.unfinishedSplit())
	}
}

// awaitReported is like await, but tests the condition only periodically. Use it for conditions on the stores'
// reports, which are too costly to read after each event.
func (s *scene) awaitReported(what string, holds func() bool) {
	if !s.poll(sceneTimeout, holds) {
		s.fail("the scenario waits in vain until %s; %s", what, s.unfinishedSplit())
	}
}

func (s *scene) expect(what string, holds bool) {
	if !holds {
		s.fail("the scenario expects that %s; the parent is %v", what, s.parent().Shard)
	}
}

func (s *scene) parent() shardRecord { return s.pd.records[targetShard-1] }

func (s *scene) state() metapb.SplitState { return s.parent().GetSplit().GetState() }

// These are short names for states of a split. A split is ready when all data is copied, done when the parent's
// replicas are discarded, and void if it was abandoned.
const (
	stateReady = metapb.SplitState_SPLIT_STATE_READY
	stateDone  = metapb.SplitState_SPLIT_STATE_DONE
	stateVoid  = metapb.SplitState_SPLIT_STATE_VOID
)

func (s *scene) awaitState(state metapb.SplitState) {
	s.expect("the split becomes "+state.String(), s.awaitSplit(targetShard, state, sceneTimeout))
}

func (s *scene) awaitEnded() {
	s.await("etcd has the end", func() bool { return s.parent().GetSplit().Ended() })
}

// castRoles waits until the driver would allow targetShard to split. It then sets s.leader and s.followers.
func (s *scene) castRoles() {
	s.advance(s.between(20*millisecond, 80*millisecond))
	s.awaitReported("the shard may split", func() bool {
		return s.pd.newest().view.MaySplit(targetShard, s.wallTime()) == nil
	})
	s.leader, s.followers = s.roles()
}

// begin starts an attempt to split targetShard.
func (s *scene) begin() {
	s.expect("the split begins", s.beginSplit(targetShard))
	s.children = nil
	for _, id := range s.parent().Split.ChildIDs() {
		s.children = append(s.children, ident.ShardID(id))
	}
}

// makeReady runs a split until the driver sends EndShard. The instruction is held back until the scenario calls s.end.
func (s *scene) makeReady() {
	s.castRoles()
	s.holding = true
	s.begin()
	s.await("the leader is told to end the shard", func() bool { return s.endShard != nil })
}

func (s *scene) withholds(o *pdpb.Order) bool {
	if !s.holding {
		return false
	}
	if s.endShard == nil && o.GetEndShard() != nil {
		s.endShard = o
	}
	return o.GetEndShard() != nil || o.GetRaiseFence() != nil
}

// end lets the split finish, by delivering the EndShard instruction that the scenario has held back.
func (s *scene) end() {
	s.leader.store.Execute(s.endShard)
	s.leader.kick()
}

// endOnlyOn commits the entry that hands the parent's keys to the split's children, but lets only the store n apply
// it and start the children.
func (s *scene) endOnlyOn(n *node) {
	for _, other := range s.others(n) {
		other.pause(applierLoop)
	}
	// A pause does not cancel a run of the applier loop that is already scheduled, so let those runs pass.
	s.advance(s.shape.applierDelay)
	s.end()
	s.awaitReported("one store runs the children", func() bool { return s.runsChildren(n) })
	for _, other := range s.others(n) {
		s.expect("the others have not ended", !other.hasEnded())
	}
}

func (s *scene) others(n *node) []*node {
	return slices.DeleteFunc(slices.Clone(s.nodes), func(other *node) bool { return other == n })
}

// quiet stops the clients, and waits until all stores have applied the same writes.
func (s *scene) quiet() {
	s.stopClients()
	s.awaitReported("all stores have caught up", func() bool {
		return s.behind() == "" && !slices.ContainsFunc(s.clients, func(c *client) bool { return !c.idle })
	})
}

// restartWithoutLogs deletes the logs of stores, so that they lose their replica IDs.
func (s *scene) restartWithoutLogs(nodes ...*node) {
	for _, n := range nodes {
		n.crash()
		n.loseLog()
	}
	for _, n := range nodes {
		n.start()
	}
}

// newKey returns an unused key in the range of a shard.
func (s *scene) newKey(id ident.ShardID) string {
	for {
		s.keys++
		if key := fmt.Sprint("1/new", s.keys); inRange(s.pd.records[id-1].Range, key) {
			return key
		}
	}
}

// write sends a put through the client c, and retries until the put is acknowledged.
func (s *scene) write(c *client, o *operation) {
	o.shard, o.kind = targetShard, put
	c.do(o, func(*operation) {})
	s.await("a put ends", func() bool { return o.outcome != pending })
	if o.outcome != answered && s.failure == "" {
		s.write(c, &operation{key: o.key, ttl: o.ttl, padding: o.padding})
	}
}

// writeToChildren writes one new key to each child shard of the split. It uses a client that does not know of the
// split yet.
func (s *scene) writeToChildren() {
	for _, id := range s.children {
		s.awaitLeader(id)
		s.write(newClient(s.World, 1000), &operation{key: s.newKey(id)})
	}
}

func (s *scene) awaitLeader(id ident.ShardID) {
	s.awaitReported(fmt.Sprintf("shard %v has a leader", id), func() bool { return s.World.leader(id) != nil })
}

// successors describes the split's child shards. A store sends the same list when it refuses a request because the
// shard has split.
func (s *scene) successors() (all []*kvpb.Successor) {
	p := s.parent()
	for _, c := range p.Split.Children {
		epoch := &metapb.Epoch{Generation: p.Generation + 1, Version: p.Version + 1}
		all = append(all, &kvpb.Successor{Shard: c.Shard, Range: c.Range, Epoch: epoch})
	}
	return all
}

func (s *scene) runsChildren(nodes ...*node) bool {
	for _, n := range nodes {
		for _, id := range s.children {
			if n.reportOf(id).GetState() != pdpb.ReplicaState_REPLICA_STATE_RUNNING {
				return false
			}
		}
	}
	return true
}

func (s *scene) awaitStage(n *node, stage pdpb.SplitStage) {
	s.awaitReported(fmt.Sprintf("store %v is at %v", n.id, stage), func() bool { return n.reportOf(targetShard).GetSplit().GetStage() == stage })
}

// reportOf returns the store's report of a shard, or nil.
func (n *node) reportOf(id ident.ShardID) *pdpb.ReplicaReport {
	for _, r := range n.reports() {
		if ident.ShardID(r.Shard) == id {
			return r
		}
	}
	return nil
}

func (n *node) hasEnded() bool { return n.reached(targetShard).conf.End != nil }

// pause stalls the store's loops of one kind, until node.resume is called or the store restarts.
func (n *node) pause(kind loopKind) { n.stall(kind, 100*sceneTimeout) }

func (n *node) resume(kind loopKind) {
	for _, l := range n.loops {
		if l.kind == kind {
			l.stall = 0
			n.world.after(0, l.run)
		}
	}
}
