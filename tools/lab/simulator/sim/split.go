package sim

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/partition"
)

// In runs with splits, the simulated drivers use the real pd/cluster to split random shards, including the children
// of earlier splits. Half of these runs have random faults, and half follow a scripted scenario (split_scene.go).
//
// Unlike in a real cluster, the initial shards do not divide the hash range among them. Each covers the whole range,
// and the clients use separate keys for each.

// SplitSeeds is the lowest seed whose run splits shards. The runs of all higher seeds split shards too.
const SplitSeeds = 1 << 50

// splits holds the hooks and settings with which a scenario controls shard splits. It also counts the finished and
// the abandoned splits.
type splits struct {
	// random lets the drivers begin and cancel splits by themselves.
	random bool
	// onMoment, if set, is called when a split reaches one of its milestones, such as splitBegun. It runs in the
	// middle of a simulated event, so it must schedule its actions instead of running them.
	onMoment func(m moment, n *node)
	// withholds, if set, sees each instruction before the store does. If it returns true, the instruction is not
	// delivered.
	withholds func(*pdpb.Order) bool
	// damaged says that a scenario has corrupted one replica on purpose, so a split is allowed to report that the
	// replicas differ.
	damaged bool

	ended, void int
}

// moment is a step of a split after which a fault is most likely to find a bug.
type moment int

const (
	splitBegun  moment = iota // etcd has recorded the split's start; no node is involved
	splitReady                // etcd has recorded that the child shards may take over; no node is involved
	endApplied                // a store has applied the log entry that hands the parent's keys to the children
	childBegun                // a child shard has started on a node
	endRecorded               // etcd has recorded that the children have replaced the parent
)

const (
	// maxSplits bounds the splits that finish in a run. maxSplitAttempts bounds the splits that begin.
	maxSplits        = 3
	maxSplitAttempts = 8
	// During a split, a store copies the parent shard's data for the child shards. copyHold is how long the store
	// holds on to that copy if its replica of the parent is stuck. After that time it discards the copy, and gets the
	// children's data from snapshots.
	copyHold = 300 * millisecond
)

// drawSplits draws the parameters of a run with splits. It keeps the run small, because splits multiply the shards
// and many such runs are needed.
func (s *shape) drawSplits(w *World) {
	s.splits, s.early = true, false
	s.shards = pick(w, 1, 1, 1, 2)
	s.members = s.members[:s.shards]
	s.clients = 2 + w.rng.IntN(3)
	s.largeValues = s.largeValues && w.odds(0.3)
	s.copyStepBytes = pick(w, 32, 256, 64<<10)
	s.copierDelay = pick(w, 300*microsecond, 3*millisecond, 10*millisecond)
	s.faultDuration = 1200 * millisecond
	s.keys = 6
	w.releases.finishing = true
	if d := directedSplitOf(w.seed); d != nil {
		d.reshape(w, s)
	}
}

func splitScenarios() []scenario {
	return []scenario{
		{name: "splits in chaos", act: splitAtRandom, chaos: true},
		{name: "splits with aimed faults", act: splitWithAimedFaults},
		{name: "splits with aimed faults", act: splitWithAimedFaults},
	}
}

// splitAtRandom lets the drivers split random shards.
func splitAtRandom(w *World) {
	w.checker.transfers = w.odds(0.3)
	w.pd.moving = w.shape.moves
	w.advance(w.between(20*millisecond, 100*millisecond))
	w.splits.random = true
	w.pd.loss.enable()
}

// splitWithAimedFaults injects faults only right after the steps of splits. Under faults at random times, few splits
// would reach their later steps.
func splitWithAimedFaults(w *World) {
	splitAtRandom(w)
	faults := &injector{world: w}
	w.network.faulty = w.odds(0.5)
	w.splits.onMoment = func(m moment, n *node) {
		if w.odds([...]float64{splitBegun: 0.15, splitReady: 0.4, endApplied: 0.25, childBegun: 0.1, endRecorded: 0.3}[m]) {
			w.after(pick(w, 0, w.between(0, 3*millisecond), w.between(0, 40*millisecond)), func() { faults.injectAt(n) })
		}
	}
	w.advance(w.shape.faultDuration)
	faults.stopped, w.splits.onMoment = true, nil
}

// injectAt injects a fault, usually at the given node. If the node is nil, injectAt picks a random one.
func (p *injector) injectAt(n *node) {
	w := p.world
	if p.stopped {
		return
	}
	if n == nil || w.odds(0.3) {
		n = pick(w, w.nodes...)
	}
	switch w.rng.IntN(8) {
	case 0:
		p.crash(n)
	case 1:
		p.loseLog(n)
	case 2:
		w.network.isolate(n.id)
		w.after(w.between(50*millisecond, 700*millisecond), func() { clear(w.network.cut) })
	case 3:
		n.stall(applierLoop, w.between(50*millisecond, 700*millisecond))
	case 4:
		w.pd.failover()
	case 5, 6:
		p.strikeOthers(n)
	default:
		p.inject()
	}
}

// strikeOthers crashes all nodes except the given one, and also destroys their Raft logs if the run allows that. In
// 70% of the calls the given node crashes too, but keeps its log and stays down for a long time.
func (p *injector) strikeOthers(away *node) {
	w := p.world
	if w.odds(0.7) {
		away.crash()
		w.after(w.between(200*millisecond, 1800*millisecond), away.start)
	}
	for _, n := range w.nodes {
		switch {
		case n == away || !n.up():
		case w.quorumLoss():
			p.loseLog(n)
		case w.shape.disk:
			w.powerCut(n)
			w.after(w.between(5*millisecond, 100*millisecond), n.start)
		default:
			p.crash(n)
		}
	}
}

func (w *World) reach(m moment, n *node) {
	if w.splits.onMoment != nil {
		w.splits.onMoment(m, n)
	}
}

// split advances the running splits, by writing their next steps to the simulated etcd. Now and then it also begins
// or cancels a split.
func (d *driver) split() {
	w, now := d.pd.world, d.pd.world.wallTime()
	for _, step := range d.view.SplitSteps(now) {
		if !d.write(step.Parent, step.Children...) {
			return
		}
	}
	if !w.splits.random || d.pd.settling || !w.odds(0.5) {
		return
	}
	id := pick(w, w.shardIDs()...)
	if next, err := d.view.CancelSplit(id, "at random", now); err == nil && w.odds(0.06) {
		d.write(next)
		return
	}
	if attempts := (len(d.pd.records) - w.shape.shards) / 2; w.splits.ended < maxSplits && attempts < maxSplitAttempts {
		d.beginSplit(id)
	}
}

// beginSplit tries to begin the split of a shard, and reports whether it did. Only the leading driver can, because
// only it may allocate shard IDs.
func (d *driver) beginSplit(id ident.ShardID) bool {
	now := d.pd.world.wallTime()
	if !d.leads() || len(d.known) < len(d.pd.records) || d.view.MaySplit(id, now) != nil {
		return false
	}
	origin := cluster.SplitOrigin{By: "simulator", Cut: d.drawCut(id)}
	step := d.view.BeginSplit(id, ident.ShardID(len(d.pd.records)+1), origin, now)
	delete(d.moves, id)
	return d.write(step.Parent, step.Children...)
}

// drawCut returns the hash at which to split a shard. Half of the time that is the middle of the shard's range, and
// otherwise the children differ in size. Outside scripted scenarios, one child may get the smallest allowed range.
// drawCut has its own random source, so that it does not change the run's other choices.
func (d *driver) drawCut(id ident.ShardID) partition.Hash {
	w := d.pd.world
	r := cluster.RangeOf(w.pd.records[id-1].Range)
	random := rand.New(rand.NewPCG(w.seed, uint64(len(w.pd.records))))
	width := cluster.Width(r)
	narrower := max(cluster.MinShardHashes, width/8+random.Uint64N(width/4))
	switch n := random.IntN(4); {
	case n < 2:
		return cluster.Middle(r)
	case n == 2 && w.splits.random:
		narrower = cluster.MinShardHashes
	}
	if random.IntN(2) == 0 {
		return r.First + partition.Hash(narrower-1)
	}
	return r.Last - partition.Hash(narrower)
}

// beginSplit asks the leading driver to start splitting a shard, and retries until the driver does so. It returns
// false after a timeout.
func (w *World) beginSplit(id ident.ShardID) bool {
	return w.poll(settleTimeout, func() bool { return w.pd.newest().beginSplit(id) })
}

// awaitSplit runs the simulation until etcd shows a shard's split in the given state. It returns false after the time
// limit.
func (w *World) awaitSplit(id ident.ShardID, state metapb.SplitState, limit Time) bool {
	return w.until(limit, func() bool { return w.pd.records[id-1].GetSplit().GetState() == state })
}

// storeChildren writes the records of a split's child shards to the simulated etcd, as part of the write of the
// parent's record.
func (p *pd) storeChildren(parent *metapb.Shard, children []*metapb.Shard) {
	w := p.world
	for _, c := range children {
		if int(c.Id) > len(p.records) {
			p.records = append(p.records, shardRecord{})
			w.shape.members = append(w.shape.members, slices.Clone(w.shape.members[parent.Id-1]))
		}
		p.records[c.Id-1] = shardRecord{c, p.records[c.Id-1].revision + 1}
		if c.Serves() {
			first := confOf{c.Generation, fsm.Configuration{Index: c.Formation.BaseIndex}}
			for _, m := range c.Formation.Members {
				first.Voters = append(first.Voters, m.Id)
			}
			w.membership.checkNewConf(ident.ShardID(c.Id), confOf{}, first)
		}
	}
}

// noteSplit updates the run's bookkeeping when the state of a split changes in etcd.
func (p *pd) noteSplit(was, is *metapb.Shard) {
	w := p.world
	switch state := is.GetSplit().GetState(); {
	case state == was.GetSplit().GetState():
	case state == metapb.SplitState_SPLIT_STATE_BUILDING:
		w.reach(splitBegun, nil)
	case state == metapb.SplitState_SPLIT_STATE_READY:
		w.reach(splitReady, nil)
	case state == metapb.SplitState_SPLIT_STATE_ENDED:
		w.splits.ended++
		w.checker.moveKeys(ident.ShardID(is.Id), is.Split.ChildIDs())
		w.reach(endRecorded, nil)
	case state == metapb.SplitState_SPLIT_STATE_DONE:
		w.checker.checkParentDropped(is)
	default:
		w.splits.void++
		w.checker.checkVoid(was, is)
	}
}

// unfinishedSplit returns a failure message if a split is still under way. It also returns one if a store has not
// cleaned up, and still has an obsolete replica or an unused space. Otherwise it returns "".
func (w *World) unfinishedSplit() string {
	for _, r := range w.pd.records {
		if r.GetSplit().Pending() || r.GetSplit().GetState() == metapb.SplitState_SPLIT_STATE_ENDED {
			return fmt.Sprintf("the split of shard %d is %v: %v", r.Id, r.Split.State, w.pd.newest().view.SplitProgress(ident.ShardID(r.Id), w.wallTime()))
		}
	}
	for _, n := range w.nodes {
		for _, r := range n.reports() {
			if !w.pd.records[r.Shard-1].Serves() {
				return fmt.Sprintf("store %v still has a replica of shard %d", n.id, r.Shard)
			}
		}
		for _, s := range n.engine.Spaces() {
			if s != engine.Local && n.shardIn(s) == 0 && !w.kept.spaces[keptSpace{n.id, s}] {
				return fmt.Sprintf("store %v has space %d, which belongs to no replica", n.id, s)
			}
		}
	}
	return ""
}

// wholeRange returns the range of all hashes. Unlike in a real cluster, each of the simulator's initial shards gets
// this whole range.
func wholeRange() *metapb.HashRange { return &metapb.HashRange{Last: math.MaxUint32} }

func (t Time) duration() time.Duration { return time.Duration(t) * time.Microsecond }
