package sim

import (
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/store"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
)

// MajoritySeeds is a bit that any seed may have. Its run then has the default durability, in which responses wait for
// the syncs of a majority (R93), and often loses all power and a disk. The other bits select the kind of run as usual.
const MajoritySeeds = 1 << 52

func (s *shape) drawMajority(w *World) {
	s.sync, s.disk = store.SyncAlways, false
	s.quorumLoss = s.quorumLoss || w.odds(0.5)
}

// endsWithoutADisk reports whether [World.losePowerAndDisk] follows the run's other faults.
func (w *World) endsWithoutADisk() bool {
	return w.majority && w.majorityScene() == nil && w.quorumLoss() && w.shape.replicas >= 3
}

// losePowerAndDisk cuts the power of all machines at once, and starts all but one. Each steady shard must take writes
// again without that store and without a command (R22). Any other shard may wait. [Checker.recovered] checks that
// none loses a write. The store stays away until [node.comeBack].
func (w *World) losePowerAndDisk(lost *node) {
	if !w.until(settleTimeout, func() bool { return !w.pd.loss.lost }) {
		w.fail("etcd's records are not rebuilt after %v", settleTimeout)
		return
	}
	steady := slices.DeleteFunc(w.shardIDs(), func(id ident.ShardID) bool { return !w.isSteady(id) })
	w.tracef("all machines lose their power, and store %v its disk; the shards %v must recover", lost.id, steady)
	lost.away = true
	for _, n := range w.nodes {
		if n.logOnDisk {
			w.powerCut(n)
		} else {
			n.crash()
			n.losePower(pick(w, 0, w.rng.IntN(n.engine.Unsynced()+1)))
		}
		w.after(w.between(5*millisecond, 50*millisecond), n.start)
	}
	w.advance(60 * millisecond)
	serve := func(ids []ident.ShardID) func() bool {
		return func() bool {
			w.startAll() // the simulator sometimes crashes a store during a snapshot transfer
			return !slices.ContainsFunc(ids, func(id ident.ShardID) bool { return w.pd.records[id-1].Serves() && w.leader(id) == nil })
		}
	}
	if !w.poll(recoveryTimeout, serve(steady)) {
		w.fail("one of the shards %v has no leader %v after a power failure without store %v", steady, recoveryTimeout, lost.id)
	}
	w.poll(2*second, serve(w.shardIDs()))
	if w.bank == nil { // a bank has no key for the write
		for _, id := range steady {
			w.mustWrite(id, recoveryTimeout)
		}
	}
	w.recoveredWithout += len(steady)
}

// comeBack starts a store that was away, as if its disk had been found again.
func (n *node) comeBack() {
	n.away = false
	n.start()
}

// isSteady reports whether any majority of a shard's stores can recover it from their disks. That takes the stage On,
// and excludes moves, splits, and generations that some member has yet to begin.
func (w *World) isSteady(id ident.ShardID) bool {
	record := w.pd.records[id-1]
	if record.sealing() || record.GetSplit().Pending() || len(record.Stores) < 3 || w.checker.history(id).settling.stage != command.MajorityOn {
		return false
	}
	if record.Parent != 0 && w.pd.records[record.Parent-1].Split.State != metapb.SplitState_SPLIT_STATE_DONE {
		return false
	}
	for _, s := range record.Stores {
		n := w.nodes[s-1]
		p := n.reached(id)
		if !n.up() || n.reportOf(id).GetSuspended() != "" || p.synced.generation != record.Generation || p.synced.stage != command.MajorityOn {
			return false
		}
		for _, conf := range []fsm.Configuration{p.conf, p.durableConf} {
			if len(conf.Members()) != len(record.Stores) || !slices.Equal(storesOf(conf.Voters), slices.Sorted(slices.Values(record.Stores))) {
				return false
			}
		}
	}
	return true
}

func storesOf(peers []uint64) (stores []uint64) {
	for _, p := range peers {
		stores = append(stores, uint64(ident.PeerID(p).Store()))
	}
	slices.Sort(stores)
	return stores
}
