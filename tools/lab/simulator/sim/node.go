package sim

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sort"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/lineage"
	"github.com/miruvor/miruvor/kvnode/localspace"
	"github.com/miruvor/miruvor/kvnode/segment"
	"github.com/miruvor/miruvor/kvnode/store"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/engine/mem"
)

const clusterID = ident.ClusterID(1)

// cacheBytes are the sizes of the stores' caches. They hold almost none, some, or all records of a shard's
// collections (C26).
var cacheBytes = []int{4 << 10, 32 << 10, 64 << 20}

// node is a store's machine and its process.
type node struct {
	world *World
	id    ident.StoreID

	// The following fields survive a restart of the process.
	driverCopy *pdpb.RecordsCopy // the store's copy of etcd, without the records themselves (see etcdLoss)
	engine     *mem.Engine
	dir        string // the directory of the Raft log's segments
	osBoot     int    // counts reboots
	logOnDisk  bool   // whether the Raft log was on disk at the last start
	spaces     map[uint32]*progress
	discarded  map[ident.ShardID]*progress        // the last state of the replicas that this process has dropped
	rows       map[ident.ShardID]*localpb.Replica // the catalog
	leftAt     map[ident.PeerID]Time              // when its replicas applied their removal
	// rejoiningAtCrash lists the shards whose replica was already rejoining with a new ID when the store crashed.
	// These new IDs must not be blamed on the next start.
	rejoiningAtCrash []uint64
	replicaIDs       map[ident.PeerID]bool // the IDs of the store's replicas since the last start
	badBlocks        map[engine.Space]badBlocks
	smallDisk        smallDisk
	// stoppedAt is the replicas' state at the last clean stop.
	stoppedAt map[ident.PeerID]raftState

	// witnessed is what the cluster knows of the store's last accepted boot (R1).
	witnessed *metapb.BootMark
	// onOldCopy says that the store's directory was replaced by an old copy, so that the store may be refused when it
	// starts.
	onOldCopy bool
	// rejoinOldCopy simulates the flag --copied-raft-log=discard.
	rejoinOldCopy bool

	// observed are the writes on collections that no batch has committed yet.
	observed map[writeID]*effect
	reading  bool // its reader is running

	newest level.Level // the highest feature level of the release that the store last started with

	// The following fields belong to the running process. The field store is nil while the process is down.
	incarnation int
	store       *store.Store
	stepper     store.StepDriver
	local       *localspace.Records
	files       *segment.Dir
	loops       []*loop
	localRead   *store.LocalRead // the local read in progress; the store allows one at a time

	ticks           int                   // the ticks since the last start
	resumed         map[ident.PeerID]bool // replicas that kept their IDs over the restart
	slowTicks       Time                  // added to every tick
	ticksPaused     bool
	skew            int64 // ms by which its wall clock is ahead
	crashAfterSends int   // messages to send before a crash; 0: never
	fault           *mem.Fault
	faultAt         mem.Operation // the operation that fails
	struck          bool          // the fault fired: the engine rejects writes
	sending         int           // the number of outgoing snapshots
	lost            bool          // the store has lost its log, and has not rejoined all shards
	mute            bool          // the store reports to no placement driver
	stream          *stream       // its heartbeat stream to a driver, or nil
	// powerLosses lists the machine's power failures.
	powerLosses []powerLoss

	// rowsInDoubt says that a commit changed the store's catalogue of replicas and then failed to sync. A power
	// failure may undo that commit, so n.spaces is unreliable until the next start reloads it.
	rowsInDoubt bool
}

// crashSignal is the panic with which a process ends in the middle of an event.
type crashSignal struct{ node *node }

var errInjected = errors.New("injected fault")

func newNode(w *World, id int, dir string) *node {
	return &node{
		world: w, id: ident.StoreID(id), engine: mem.New(mem.Options{}),
		dir: filepath.Join(dir, fmt.Sprint(id)), spaces: map[uint32]*progress{}, discarded: map[ident.ShardID]*progress{},
		rows: map[ident.ShardID]*localpb.Replica{}, leftAt: map[ident.PeerID]Time{}, observed: map[writeID]*effect{},
	}
}

func (n *node) up() bool { return n.store != nil }

// start starts the store as the daemon does.
func (n *node) start() {
	if n.up() || n.world.failure != "" {
		return
	}
	n.incarnation++
	n.newest = n.world.releases.next()
	err := n.open()
	if err == nil {
		err = n.proveLineage()
	}
	if n.onOldCopy && errors.As(err, new(*lineage.OldCopyError)) {
		n.world.tracef("store %v is refused: %v", n.id, err)
		return
	}
	if err != nil {
		n.world.fail("store %v does not start: %v", n.id, err)
		return
	}
	n.stepper = n.store.StepDriver()
	if b := n.world.bank; b != nil && b.unsynced {
		n.store.SetTxnSync(false)
	}
	n.world.mark('S', uint64(n.id), uint64(n.incarnation))
	n.world.tracef("store %v starts incarnation %d", n.id, n.incarnation)
	isNew := func(shard uint64) bool { return !slices.Contains(n.rejoiningAtCrash, shard) }
	if slices.ContainsFunc(n.rejoining(), isNew) && !n.lost && !n.world.sealedEver() && !n.world.shape.splits {
		n.world.fail("store %v kept its log and cannot resume from it: %v", n.id, n.store.Rejoining())
	}
	n.world.pd.register(n)
	n.world.pd.learn(n.store.Report())
	n.checkRestart()
	n.checkProvides(n.world.certain())
	n.checkLogMove()
	n.loadProgress()
	n.makeLoops()
	n.kick()
	n.tickLater(n.incarnation)
	n.syncLater(n.incarnation)
}

func (n *node) open() error {
	w := n.world
	n.engine.Inject(n.inject)
	e := tap{Engine: n.engine, node: n}
	osBoot := fmt.Sprint("os-", n.osBoot)
	local, err := localspace.Open(e, localspace.Start{OSBoot: osBoot, Random: w.rng.Uint64, RejoinOldCopy: n.rejoinOldCopy})
	if err != nil {
		return err
	}
	if local.Identity.Store == 0 {
		local.SetDurability(w.shape.created(), w.durability.plan)
		if err := local.Admit(clusterID, n.id); err != nil {
			return err
		}
	}
	boot := ident.Boot(local.Boot.Boot)
	assigned, formerDir := local.DurabilityPlan().Assigned, ""
	n.logOnDisk = assigned.LogOnDisk()
	if n.logOnDisk != local.LogWasOnDisk() {
		formerDir = n.dir
	}
	sync, _ := store.SyncOf(assigned)
	files, err := segment.Open(segment.Options{
		Path: n.dir, FormerPath: formerDir, Boot: boot, Workers: w.shape.workers, FileBytes: w.shape.fileBytes, BudgetBytes: int64(max(2, w.shape.workers)) << 24,
		CrowdedBytes: 4 * w.shape.fileBytes,
		Owner:        segment.Owner{Cluster: clusterID, Store: n.id, OSBoot: osBoot}, Disk: n.logOnDisk,
	})
	if err != nil {
		return err
	}
	n.local, n.files = local, files
	feedRetain, feedBytes := w.feedLimits()
	config := store.Config{
		Cluster: clusterID, Store: n.id, Boot: boot, Local: local, Engine: e, Network: sender{n},
		Segments: files, LogDir: n.dir, Workers: w.shape.workers, Readers: 1, RetainBytes: w.shape.retain, ReservedLogBytes: 1 << 20,
		TurnBytes: int(w.shape.fileBytes / 16), CollectionCacheBytes: cacheBytes[int(n.id)%len(cacheBytes)],
		Permit: func([]ident.StoreID) bool { return true }, Snapshots: carrier{n},
		CopyStepBytes: w.shape.copyStepBytes, CopyHold: copyHold.duration(), CountStepBytes: countStepBytes(w),
		Fault: n.faulted(n.incarnation), PeerLevel: w.peerLevel, Suspect: local.Suspect(),
		Raft:       shard.Config{Clock: n.clock, Elapsed: n.elapsed, ElectionTicks: electionTicks, Newest: n.newest},
		FeedRetain: feedRetain, FeedShardBytes: feedBytes,
		Sync: sync, MaxSyncLag: maxSyncLag.duration(), TickEvery: time.Duration(tick) * time.Microsecond,
		MaxClockSkew: time.Duration(maxSkew) * time.Microsecond, QuiesceAfter: w.shape.quiesceAfter, Leases: w.shape.leases, Boottime: n.boottime,
	}
	n.configureSpill(&config)
	n.smallDisk.configure(&config)
	if w.bank != nil {
		w.bank.configure(&config)
	}
	n.store, err = store.Open(config)
	return err
}

// faulted returns the store's fault handler, which crashes the store. A fault that was not injected also fails the
// run.
func (n *node) faulted(incarnation int) func(error) {
	return func(err error) {
		if n.incarnation != incarnation || !n.up() {
			return
		}
		if !errors.Is(err, errInjected) {
			n.world.fail("store %v stops: %v", n.id, err)
		}
		panic(crashSignal{n})
	}
}

// inject is the hook that the engine calls before every operation. It returns the planned fault once, for the planned
// operation.
func (n *node) inject(o mem.Operation) mem.Fault {
	if n.fault == nil || o != n.faultAt {
		return mem.Fault{}
	}
	f := *n.fault
	n.fault, n.struck = nil, true
	return f
}

// crash kills the process. Committed batches and published log frames survive.
func (n *node) crash() {
	if !n.up() {
		return
	}
	n.world.mark('C', uint64(n.id))
	n.world.tracef("store %v dies", n.id)
	n.rejoiningAtCrash = n.rejoining()
	n.stepper.Crash()
	n.files.Close()
	n.engine = n.engine.ProcessCrash()
	n.store, n.local, n.files, n.loops, n.crashAfterSends, n.fault = nil, nil, nil, nil, 0, nil
	n.sending, n.struck, n.localRead = 0, false, nil
	if n.world.odds(0.3) {
		n.tear()
	}
	// Refused connections can wake a group. Skip them in a scenario that pauses the clients, because such a scenario
	// controls what wakes a group.
	if !n.world.clientsPaused && n.world.odds(0.5) {
		n.refuseConnections()
	}
}

// rejoining returns the shards whose replica has a new ID and has not rejoined yet.
func (n *node) rejoining() (shards []uint64) {
	for _, r := range n.store.Report() {
		if r.State == pdpb.ReplicaState_REPLICA_STATE_JOINING {
			shards = append(shards, r.Shard)
		}
	}
	return shards
}

// tear appends a torn write to the newest non-empty segment.
func (n *node) tear() {
	names, err := filepath.Glob(filepath.Join(n.dir, "*.segment"))
	if err != nil {
		return
	}
	sort.Strings(names)
	for _, name := range slices.Backward(names) {
		const header = 4 << 10
		if info, err := os.Stat(name); err != nil || info.Size() <= header {
			continue
		}
		f, err := os.OpenFile(name, os.O_WRONLY|os.O_APPEND, 0)
		if err != nil {
			return
		}
		defer f.Close()
		_, _ = f.WriteString("torn in the middle of a write") // best effort
		return
	}
}

// machineCrash loses the Raft log and part of the engine's unsynced batches. Without its log
// the store must not act for its shards.
func (n *node) machineCrash() {
	n.crash()
	n.losePower(n.world.rng.IntN(n.engine.Unsynced() + 1))
}

// losePower is machineCrash with a given number of unsynced batches that survive.
func (n *node) losePower(surviving int) {
	n.crash()
	n.notePowerLoss()
	n.engine = n.engine.MachineCrash(surviving)
	n.loseLog()
	n.osBoot++
}

// loseLog deletes the segments, as logind does when a user logs out.
func (n *node) loseLog() {
	n.lost = true
	n.world.tracef("store %v loses its log", n.id)
	if err := os.RemoveAll(n.dir); err != nil {
		n.world.fail("remove %s: %v", n.dir, err)
	}
}

// reports returns the store's replica reports, or nil while it is down.
func (n *node) reports() []*pdpb.ReplicaReport {
	if !n.up() {
		return nil
	}
	return n.store.Report()
}
