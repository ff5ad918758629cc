package sim

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
)

// Options configures a run.
type Options struct {
	// Dir is the directory for the stores' Raft log segments. It should be on a file system in memory.
	Dir string
	// Trace, if not nil, receives a log of all events.
	Trace io.Writer
	// PorcupineTimeout limits the wall-clock time of the linearizability check for each key. Zero skips the check.
	PorcupineTimeout time.Duration
}

// Result summarizes a run.
type Result struct {
	Seed     uint64
	Scenario string
	Failure  string // "" if nothing was wrong
	Hash     uint64 // a hash of the run's events; equal for two runs of one seed

	Answered, Unknown, Refused int // numbers of client operations, by outcome
	LocalReads                 int
	Settled                    int // responses that needed the syncs of a majority
	RecoveredWithout           int // shards that had to serve after the loss of all power and a disk
	Effects, Crashes, Events   int
	Snapshots, Failed          int  // snapshots installed and failed
	Departed                   int  // how often a store was removed from a shard
	Recovered                  int  // recoveries of shards
	Splits, VoidSplits         int  // splits that finished, and splits that were abandoned
	RolledBack                 int  // parts of staged commits that a start has undone
	Both                       int  // In a sum of results, Both counts the runs that had both moves and recoveries.
	Length                     Time // the run's duration in virtual time
	Undecided                  int  // keys for which porcupine ran out of time

	TransactionCounts
	CollectionCounts
	EtcdCounts
}

// Run runs one seed. Runs must not overlap: they would share Raft's random source.
func Run(seed uint64, o Options) Result {
	dir, err := os.MkdirTemp(o.Dir, fmt.Sprintf("seed-%d-", seed))
	if err != nil {
		return Result{Seed: seed, Failure: err.Error()}
	}
	defer os.RemoveAll(dir)
	w := newWorld(seed, filepath.Clean(dir), o.Trace)
	var scenario scenario
	if m := w.majorityScene(); m != nil {
		scenario = m.scenario()
	} else {
		scenario = w.withConsumers(w.mixCollections(w.scenario()))
	}
	w.runEvent(func() { w.runPhases(scenario) })
	r := w.result(scenario.name)
	r.Seed = seed
	if w.failure == "" && o.PorcupineTimeout > 0 {
		r.Undecided = w.checkWithPorcupine(o.PorcupineTimeout)
		r.Failure = w.failure
	}
	w.stop()
	return r
}

// These are the durations and timeouts of the phases of a simulation run, in virtual time.
const (
	formTimeout      = 2 * second
	faultDuration    = 2500 * millisecond
	healedDuration   = 200 * millisecond
	availableTimeout = 2 * second
	settleTimeout    = 5 * second
	// recoveryTimeout limits the wait for a shard to recover. It is long enough for two recoveries in a row.
	recoveryTimeout = 6 * second
)

func (w *World) runPhases(p scenario) {
	for _, n := range w.nodes {
		n.start()
	}
	w.pd.start()
	if p.begin != nil {
		p.begin(w)
	}
	if !w.shape.early && !w.until(formTimeout, func() bool { return w.pd.formed }) {
		w.fail("the shards are not formed after %v", formTimeout)
	}
	if !w.shape.early && w.releases.ofNewShards < level.Oldest && !w.poll(settleTimeout, func() bool { return w.shardsAreAt(level.Oldest) }) {
		w.fail("the shards have not risen to the floor after %v", settleTimeout)
	}
	for _, c := range w.clients {
		w.after(w.between(0, 20*millisecond), c.next)
	}
	if p.act != nil {
		p.act(w)
	}
	if p.chaos {
		chaos := w.startInjector()
		w.pd.planForeign()
		w.pd.loss.enable()
		w.verification.continuous = w.seed%7 >= 4
		w.advance(w.shape.faultDuration)
		w.verification.continuous = false
		chaos.stopped = true
	}
	if w.endsWithoutADisk() {
		w.endFaults()
		w.advance(pick(w, 0, 100*millisecond, second))
		lost := pick(w, w.nodes...)
		w.losePowerAndDisk(lost)
		lost.comeBack()
	}
	w.healAndCheck()
	w.verification.finish(w)
}

// endFaults repairs the network and the stores.
func (w *World) endFaults() {
	w.network.heal()
	w.causes.end()
	for _, n := range w.nodes {
		n.mute = false
		n.endDamage()
		n.crashAfterSends, n.fault, n.slowTicks, n.ticksPaused = 0, nil, 0, false
		if n.struck {
			n.crash()
		}
		n.start()
	}
}

// healAndCheck ends all faults. Every shard must become available, and its active replicas
// must catch up.
func (w *World) healAndCheck() {
	w.endFaults()
	availableTimeout := availableTimeout
	if w.quorumLoss() || w.shape.splits || w.shape.schedulers {
		availableTimeout = recoveryTimeout
	}
	for _, c := range w.clients {
		c.pinnedStore, c.hotKey = 0, false
	}
	if w.bank != nil {
		w.bank.heal()
	}
	w.clientsPaused, w.pd.settling = false, true
	w.advance(healedDuration)
	for _, c := range w.clients {
		c.stopped = true
	}
	w.awaitRebuilds()
	if w.shape.splits && !w.poll(2*recoveryTimeout, func() bool { return w.unfinishedSplit() == "" && w.pd.allActive() }) {
		w.fail("%s, %v after the last fault", cmp.Or(w.unfinishedSplit(), "the shards are not formed"), 2*recoveryTimeout)
	}
	if !w.until(availableTimeout, func() bool { return w.pd.formed }) {
		w.fail("the shards are not formed %v after the last fault", availableTimeout)
	}
	if w.pd.moving {
		limit := settleTimeout
		if w.quorumLoss() || w.shape.schedulers {
			limit += recoveryTimeout
		}
		if !w.poll(limit, func() bool { return w.pd.newest().unsettled() == "" }) {
			w.fail("%s, %v after the last fault", w.pd.newest().unsettled(), limit)
		}
		// Repair would replace a store that reports to a deposed driver, and so disturb the checks below.
		w.pd.moving = !w.shape.schedulers
	}
	for _, id := range w.shardIDs() {
		w.mustWrite(id, availableTimeout)
	}
	if w.etcd != nil {
		w.etcd.settle()
	}
	if w.bank != nil {
		w.bank.settle()
		w.bank.checkCalls()
	}
	if !w.until(availableTimeout, func() bool { return w.behind() == "" }) {
		w.fail("%s, %v after the last fault", w.behind(), availableTimeout)
	}
	if !w.until(availableTimeout, func() bool { return w.shardsAreAt(w.releases.level) }) {
		w.fail("a replica is below level %d, %v after the last fault", w.releases.level, availableTimeout)
	}
	if w.collections != nil {
		w.collections.settle()
	}
	checkCounters(w)
	w.checkConsumers()
	w.checker.checkUnclaimed()
}

// mustWrite retries a write until it is acknowledged.
func (w *World) mustWrite(id ident.ShardID, availableTimeout Time) {
	c := newClient(w, 1000)
	done := false
	var try func()
	try = func() {
		initial, key := w.keyIn(id)
		c.do(&operation{shard: initial, kind: put, key: key}, func(o *operation) {
			if done = o.outcome == answered; !done {
				try()
			}
		})
	}
	try()
	if !w.until(availableTimeout, func() bool { return done }) {
		w.fail("shard %v takes no write within %v after the last fault", id, availableTimeout)
	}
}

// behind describes a replica that has not caught up or rejoined, or returns "".
func (w *World) behind() string {
	for _, id := range w.shardIDs() {
		end := uint64(len(w.checker.history(id).effects))
		for _, m := range w.shape.members[id-1] {
			n := w.nodes[m]
			if at := n.reached(id).sequence; at != end {
				return fmt.Sprintf("store %v has shard %v only up to sequence %d of %d", n.id, id, at, end)
			}
		}
	}
	for _, n := range w.nodes {
		if why := w.notRejoined(n); n.lost && why != "" {
			return why
		}
	}
	return ""
}

// notRejoined returns a failure message if some member does not see n's new replica as a voter yet. Otherwise it
// returns "".
func (w *World) notRejoined(n *node) string {
	for _, own := range n.reports() {
		id := ident.ShardID(own.Shard)
		for _, m := range w.shape.members[id-1] {
			if other := w.nodes[m]; !other.hasVoter(own) {
				return fmt.Sprintf("store %v lost its log, and store %v does not know its new replica ID for shard %v", n.id, other.id, id)
			}
		}
	}
	return ""
}

// leader is the store that leads a shard in the highest term, nil if none does.
func (w *World) leader(id ident.ShardID) *node {
	var best *node
	term := uint64(0)
	for _, n := range w.nodes {
		if !n.up() {
			continue
		}
		for _, r := range n.store.Report() {
			if ident.ShardID(r.Shard) == id && r.Leader == r.Peer && r.Leader != 0 && r.Term > term {
				best, term = n, r.Term
			}
		}
	}
	return best
}

// shardIDs lists the shards that currently own keys, according to the simulated etcd.
func (w *World) shardIDs() (ids []ident.ShardID) {
	for _, r := range w.pd.records {
		if r.Serves() {
			ids = append(ids, ident.ShardID(r.Id))
		}
	}
	return ids
}

func (w *World) result(scenario string) Result {
	r := Result{Scenario: scenario, Failure: w.failure, Hash: w.hash, Events: w.steps, Length: w.now}
	r.Snapshots, r.Failed, r.Departed, r.Recovered = w.installed, w.failedSnapshots, w.departed, w.recovered
	r.LocalReads, r.Settled, r.RecoveredWithout = w.localReads, w.checker.settledResponses, w.recoveredWithout
	r.Splits, r.VoidSplits, r.RolledBack = w.splits.ended, w.splits.void, w.rolledBack
	for _, o := range w.checker.operations {
		r.count(o.outcome)
	}
	if w.bank != nil {
		r.TransactionCounts = w.bank.counts
		for _, c := range w.bank.calls {
			r.count(c.outcome)
		}
	}
	if w.etcd != nil {
		r.EtcdCounts = w.etcd.counts
	}
	if x := w.collections; x != nil {
		r.CollectionCounts = x.counts
		for _, c := range x.calls {
			// Count the call only in a run with the bank workload. In other runs, the loop over w.checker.operations
			// has counted it.
			if w.bank != nil {
				r.count(c.outcome)
			}
		}
	}
	for _, id := range w.shardIDs() {
		r.Effects += len(w.checker.history(id).effects)
	}
	for _, n := range w.nodes {
		r.Crashes += max(0, n.incarnation-1)
	}
	return r
}

func (r *Result) count(f outcome) {
	switch f {
	case answered:
		r.Answered++
	case refused:
		r.Refused++
	default:
		r.Unknown++
	}
}

// stop releases the resources of all stores.
func (w *World) stop() {
	for _, n := range w.nodes {
		n.crash()
	}
}
