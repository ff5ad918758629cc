package sim

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/kvnode/transport"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/command"
)

// majorityScene is a script for one shard with three voters and the default durability. It has watches, but no
// clients other than its own. The run fails if the intended situation does not arise.
type majorityScene struct {
	name  string
	shape func(w *World, s *shape) // if set, it adjusts the run's parameters
	act   func(s *scene)
}

// majorityScene returns the run's script, or nil. Of the seeds with the bit MajoritySeeds and no other kind, the odd
// ones cycle through the scripts.
func (w *World) majorityScene() *majorityScene {
	if !w.majority || w.seed >= SchedulerSeeds || w.seed%2 == 0 {
		return nil
	}
	all := majorityScenes()
	return &all[w.seed/2%uint64(len(all))]
}

func (m *majorityScene) reshape(w *World, s *shape) {
	s.stores, s.replicas, s.shards, s.members = 3, 3, 1, [][]int{w.rng.Perm(3)}
	s.moves, s.early, s.largeValues, s.quorumLoss = false, false, false, true
	s.tinyLog, s.spills, s.retain, s.fileBytes = false, false, 16<<20, 1<<20
	s.chunkBytes = max(s.chunkBytes, 512)
	s.speedUp()
	w.releases.beginAtNewest()
	w.releases.finishing = true
	if m.shape != nil {
		m.shape(w, s)
	}
	s.clients = 0
}

func (m *majorityScene) scenario() scenario {
	return scenario{name: m.name, act: func(w *World) {
		s := &scene{World: w}
		w.splits.withholds = s.withholds
		w.startConsumers()
		s.awaitReported("the shard is steady", func() bool { return w.isSteady(targetShard) && w.leader(targetShard) != nil })
		s.write(newClient(w, 1000), &operation{key: settledKey})
		s.awaitAllSynced()
		if s.leader, s.followers = w.roles(); w.failure == "" {
			m.act(s)
		}
		w.splits.withholds = nil
	}}
}

const (
	// settledKey is written before a scene begins, and never again.
	settledKey = "1/1"
	// sceneKey is the key that [World.read] reads.
	sceneKey = "1/0"
)

func (s *scene) awaitAllSynced() {
	s.awaitReported("all members have synced all entries", func() bool {
		newest := s.checker.history(targetShard).settling.newest
		return !slices.ContainsFunc(s.shape.members[targetShard-1], func(m int) bool { return s.nodes[m].reached(targetShard).synced.point != newest })
	})
}

// ask begins an operation that goes to one store only.
func (s *scene) ask(n *node, kind operationKind, key string) *operation {
	return s.send(n, &operation{kind: kind, key: key})
}

func (s *scene) send(n *node, o *operation) *operation {
	c := newClient(s.World, 1000)
	c.pinnedStore, o.shard, o.patient = n.id, targetShard, true
	c.do(o, func(*operation) {})
	return o
}

// succeeds waits for the end of an operation, and reports whether it was answered.
func (s *scene) succeeds(o *operation) bool {
	s.await(o.String()+" ends", func() bool { return o.outcome != pending })
	return o.outcome == answered
}

// applyUnsettled has the leader apply a write, whose response the caller keeps from settling.
func (s *scene) applyUnsettled() *operation {
	o := s.ask(s.leader, put, sceneKey)
	s.await("the leader applies the write", func() bool { return o.effect != 0 && s.leader.reached(targetShard).sequence >= o.effect })
	return o
}

// hangSyncs blocks the syncs of stores, which go on applying.
func (s *scene) hangSyncs(nodes ...*node) (resume func()) {
	var resumes []func()
	for _, n := range nodes {
		resumes = append(resumes, n.hang(n.stepper.HangSync, n.loopsOf(syncerLoop)...))
	}
	return func() {
		for _, resume := range resumes {
			resume()
		}
	}
}

// holdLoops blocks one kind of loop at once, and unseen by the watchdog.
func (s *scene) holdLoops(kind loopKind, nodes ...*node) (resume func()) {
	var held []*loop
	for _, n := range nodes {
		held = append(held, n.loopsOf(kind)...)
	}
	for _, l := range held {
		l.hung = true
	}
	return func() {
		for _, l := range held {
			l.hung = false
		}
		for _, n := range nodes {
			n.kick()
		}
	}
}

// dropIf replaces the network's filter.
func (s *scene) dropIf(drops func(l link, e *transport.Envelope) bool) {
	s.network.filter = func(l link, e *transport.Envelope) verdict {
		if drops(l, e) {
			return drop
		}
		return deliver
	}
}

func isCampaign(e *transport.Envelope) bool {
	return e.Message.Type == raftpb.MsgPreVote || e.Message.Type == raftpb.MsgVote
}

func (s *scene) awaitLeading(n *node) {
	s.await("store "+n.id.String()+" leads", func() bool { return s.World.leader(targetShard) == n })
}

func (s *scene) awaitMajorityStage(stage command.MajoritySync) {
	s.await("the stage is "+stage.String(), func() bool { return s.checker.history(targetShard).settling.stage == stage })
}

// betweenChanges outlasts the time for which a leader refuses a further change of the members.
const betweenChanges = (electionTicks + 3) * tick

// change instructs the leader to change the members.
func (s *scene) change(changes ...*pdpb.PeerChange) {
	s.instruct(s.leader, &pdpb.Order{Step: &pdpb.Order_Change{Change: &pdpb.Change{
		ConfIndex: s.leader.reportOf(targetShard).GetConfIndex(), Fence: s.pd.newest().view.NextFence(), Changes: changes,
	}}})
}

func (n *node) changeOf(kind pdpb.PeerChangeKind) *pdpb.PeerChange {
	return single(kind, n.reportOf(targetShard).GetPeer())
}

func (w *World) instruct(n *node, o *pdpb.Order) {
	o.Shard = w.pd.records[targetShard-1].Shard
	d := w.pd.newest()
	d.arrive(n, o, w.pd.loss.copyFor(d))
}

// suspendReplica has a store suspend its replica, and perhaps rebuild it.
func (n *node) suspendReplica(rebuild bool) {
	step := &pdpb.Suspend{Copy: n.reportOf(targetShard).GetCopy(), Reason: "it differs", Rebuild: rebuild}
	n.store.Execute(&pdpb.Order{Shard: n.rows[targetShard].Shard, Step: &pdpb.Order_Suspend{Suspend: step}})
	n.kick()
}

// addClients starts clients that write and read the shard until the run heals.
func (s *scene) addClients() {
	for number := 1; number <= 3; number++ {
		c := newClient(s.World, number)
		s.clients = append(s.clients, c)
		c.next()
	}
}
