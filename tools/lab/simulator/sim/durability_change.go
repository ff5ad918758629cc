package sim

import (
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/kvnode/store"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// durabilityChanges is the simulator's state for changing the durability settings. A change takes several steps,
// which the real cluster.Durability chooses (R53). The progress is kept in an etcd record called the plan.
type durabilityChanges struct {
	// enabled is true if this run changes the durability settings. The checker then expects Raft logs on disk to
	// survive every power failure. It cannot expect that in other runs, whose faults may destroy such logs.
	enabled bool
	// changesLeases says that the run turns leases on and off. Such a change is tracked in "plan", like a change of
	// the durability settings.
	changesLeases bool
	plan          *metapb.DurabilityPlan // the progress of the latest change of settings; nil before the first
}

// created returns the durability settings with which the simulated cluster is created.
func (s *shape) created() *metapb.Durability {
	d := &metapb.Durability{WalSync: map[store.SyncPolicy]metapb.WalSync{
		store.SyncAlways: metapb.WalSync_WAL_SYNC_ALWAYS, store.SyncNever: metapb.WalSync_WAL_SYNC_NEVER,
	}[s.sync]}
	if s.disk {
		d.RaftLog = metapb.RaftLog_RAFT_LOG_DISK
	}
	return d.Settled()
}

// "certain" returns the minimum durability that every store is certain to provide, according to the simulated etcd.
// While the settings are changing, some stores may provide more.
func (w *World) certain() *metapb.Durability {
	if plan := w.durability.plan; plan != nil {
		return plan.Certain
	}
	return w.shape.created()
}

// promisesNoLoss reports whether the current durability settings guarantee that acknowledged writes survive a power
// failure.
func (w *World) promisesNoLoss() bool {
	return w.certain().WalSync == metapb.WalSync_WAL_SYNC_ALWAYS || (w.durability.enabled && w.certain().LogOnDisk())
}

// writeDurability saves the progress of a change of the durability settings in the simulated etcd, if this driver
// leads. The saved record states a minimum durability for all stores (next.Certain). writeDurability fails the run if
// some store provides less.
func (d *driver) writeDurability(next *metapb.DurabilityPlan) {
	w := d.pd.world
	if next == nil || !d.leads() {
		return
	}
	w.tracef("stored in etcd: %v", next)
	w.durability.plan = proto.CloneOf(next)
	d.view.Durability().Apply(next)
	for _, n := range w.nodes {
		n.checkProvides(next.Certain)
	}
}

func (n *node) checkProvides(certain *metapb.Durability) {
	if !n.up() {
		return
	}
	if running := n.store.Durability.Report().Running; !proto.Equal(running.Weaker(certain), certain) {
		n.world.fail("store %v runs with %s, although %s is certain", n.id, running.Describe(), certain.Describe())
	}
}

// checkLogMove fails the run if n keeps its Raft log in memory while some store assumes that all logs are on disk. A
// store with that assumption skips the syncs that make transactions durable.
func (n *node) checkLogMove() {
	for _, other := range n.world.nodes {
		if !n.logOnDisk && other.up() && other.stepper.ReliesOnLogsOnDisk() {
			n.world.fail("store %v has its log in memory, and store %v skips the syncs of transactions", n.id, other.id)
		}
	}
}

// changesDurability reports whether this seed runs the scenario changeDurability.
func (w *World) changesDurability() bool {
	s := &w.shape
	return w.seed%2 == 0 && s.quorumLoss && !s.early && !s.moves && !s.splits && !s.bank
}

// changeDurability changes the durability settings several times, and cuts the power of all machines at random points
// during the changes.
func changeDurability(w *World) {
	for range 4 {
		w.network.faulty = w.odds(0.5)
		w.focusClients()
		w.requestChange()
		w.disturbChange()
		switch {
		case w.majority && w.shape.replicas >= 3 && w.odds(0.5):
			w.endFaults()
			lost := pick(w, w.nodes...)
			w.losePowerAndDisk(lost)
			lost.comeBack()
		case w.odds(0.7):
			w.failPowerEverywhere()
		}
		if w.odds(0.6) {
			w.finishChange()
		}
	}
	w.spreadClients()
	w.finishChange()
}

// requestChange sets wal.sync or raft.log at random. The driver refuses to change one of these settings while the
// other is changing.
func (w *World) requestChange() {
	request := pick(w, [2]string{"wal.sync", "always"}, [2]string{"wal.sync", "always"}, [2]string{"wal.sync", "interval"},
		[2]string{"wal.sync", "never"}, [2]string{"raft.log", "disk"}, [2]string{"raft.log", "memory"})
	w.setDurability(request[0], request[1])
}

func (w *World) setDurability(name, value string) {
	w.pd.ensureLeader()
	d := w.pd.newest()
	setting, _ := pdpb.LookupDurabilitySetting(name)
	target, _ := setting.With(d.view.Durability().Plan().Target, value)
	next, err := d.view.Durability().Change(target)
	w.tracef("%s is set to %s: %v", name, value, err)
	d.writeDurability(next)
}

// disturbChange injects random faults while a durability or lease setting changes. Stores may learn of the new
// setting late or restart, and the driver may fail over.
func (w *World) disturbChange() {
	for range w.rng.IntN(4) {
		n := pick(w, w.nodes...)
		switch w.rng.IntN(5) {
		case 0:
			n.mute = true
			w.after(w.between(50*millisecond, 400*millisecond), func() { n.mute = false })
		case 1:
			n.stall(recorderLoop, w.between(20*millisecond, 150*millisecond))
		case 2:
			w.pd.failover()
		default:
			n.restart()
		}
		w.advance(w.between(0, 60*millisecond))
	}
	w.advance(w.between(0, 150*millisecond))
}

// restart stops the simulated store, gracefully or by a crash, and starts it again at once.
func (n *node) restart() {
	if n.up() && n.world.odds(0.5) {
		n.stopNow(false)
	}
	n.crash()
	n.start()
}

// failPowerEverywhere cuts the power of all machines at once, and waits until the shards serve again.
func (w *World) failPowerEverywhere() {
	for _, n := range w.nodes {
		if n.logOnDisk {
			w.powerCut(n)
		} else {
			n.losePower(0)
		}
		w.after(w.between(5*millisecond, 50*millisecond), n.start)
	}
	w.advance(60 * millisecond)
	w.poll(recoveryTimeout, func() bool {
		// Restart any store that has crashed since the power came back. That can happen because the simulator
		// sometimes crashes a store during a snapshot transfer.
		w.startAll()
		return w.pd.formed && w.leader(targetShard) != nil
	})
	w.advance(w.between(20*millisecond, 100*millisecond))
}

func (w *World) startAll() {
	for _, n := range w.nodes {
		n.start()
	}
}

// finishChange waits until the change of the durability settings is complete, and fails the run after a timeout.
// Meanwhile it restarts the stores that must move their Raft logs between memory and disk.
func (w *World) finishChange() {
	w.network.faulty = false
	w.startAll()
	ended := w.poll(recoveryTimeout, func() bool {
		for _, n := range w.nodes {
			plan := w.durability.plan
			if n.up() && n.store.Durability.Report().Revision == plan.GetRevision() && plan != nil && n.logOnDisk != plan.Assigned.LogOnDisk() {
				n.restart()
				break
			}
		}
		return !w.durability.plan.IsChanging()
	})
	if !ended {
		w.fail("the change of the durability has not ended after %v: %v", recoveryTimeout, w.durability.plan)
	}
}
