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

// cacheBytes lists the sizes that the simulated stores use for their cache of collection records (C26). The smallest
// cache holds almost none of a shard's records, the second holds some, and the largest holds all.
var cacheBytes = []int{4 << 10, 32 << 10, 64 << 20}

// node simulates one machine and the store process that runs on it.
type node struct {
	world *World
	id    ident.StoreID

	// The following fields survive a restart of the simulated store.
	//
	// driverCopy stands for the copy of etcd's records that a real store keeps. In the simulator it holds only a
	// version number.
	driverCopy *pdpb.RecordsCopy
	engine     *mem.Engine
	dir        string // the directory of the Raft log's segments
	osBoot     int    // counts reboots
	logOnDisk  bool   // whether the Raft log was on disk at the last start
	away       bool   // the store's disk is missing, so the store does not start
	// spaces holds the progress of each replica, by its engine space. A shard has at most one entry, so that the order
	// of the map cannot change the course of a run.
	spaces map[uint32]*progress
	// discarded holds the last state of each replica that the simulated store has dropped since it last started.
	discarded map[ident.ShardID]*progress
	// rows holds the metadata record that the store keeps for each of its replicas.
	rows map[ident.ShardID]*localpb.Replica
	// leftAt holds the time at which each of the store's replicas applied its own removal from its shard.
	leftAt map[ident.PeerID]Time
	// rejoiningAtCrash lists the replicas that were still rejoining with new IDs when the store crashed or stopped.
	// After a restart with an intact log, the run fails if the store has to rejoin under any other ID.
	rejoiningAtCrash []ident.PeerID
	replicaIDs       map[ident.PeerID]bool // the IDs of the store's replicas since the last start
	badBlocks        map[engine.Space]badBlocks
	smallDisk        smallDisk
	// stoppedAt is the replicas' state at the last clean stop.
	stoppedAt map[ident.PeerID]raftState

	// "witnessed" is the latest boot and the latest sync that the simulated store has announced to its peers. If the
	// store starts with a data directory from before that point, the directory is an outdated copy (R1).
	witnessed *metapb.BootMark
	// onOldCopy says that a scenario has replaced the store's data directory with an outdated copy. While it is set,
	// the run does not fail if the store's start is refused.
	onOldCopy bool
	// rejoinOldCopy lets the store start from an outdated copy of its data directory and rejoin with new replica IDs,
	// as the flag --copied-raft-log=discard does.
	rejoinOldCopy bool

	// The simulator observes each write that the state machine makes to a collection. This map holds those writes
	// until their batch commits to the engine. They then go to the checker.
	observed map[writeID]*effect
	reading  bool // set while the simulated store executes a read

	// suspendedFor is the total length of the machine's suspensions, of which the last ends at wakesAt.
	suspendedFor, wakesAt Time

	newest level.Level // the highest feature level of the release that the store last started with

	// The following fields belong to the simulated store's running process. n.store is nil while that process is
	// down.
	incarnation int
	store       *store.Store
	stepper     store.StepDriver
	local       *localspace.Records
	files       *segment.Dir
	loops       []*loop
	// A router in the store's own process can read from the store directly. localRead is the direct read that is in
	// progress, or nil. The store allows only one at a time.
	localRead *store.LocalRead

	ticks           int                   // the ticks since the last start
	resumed         map[ident.PeerID]bool // replicas that kept their IDs over the restart
	slowTicks       Time                  // an extra delay between two ticks
	ticksPaused     bool
	skew            int64 // how far the node's wall clock is ahead, in ms
	crashAfterSends int   // messages to send before a crash; 0: never
	fault           *mem.Fault
	faultAt         mem.Operation // the kind of engine operation that n.fault will hit

	// staged has the unfinished staged commits. faultAwaitsStaging reserves n.fault for one of their parts.
	staged             map[engine.Space]*stagedCommit
	faultAwaitsStaging bool
	writtenKeys        map[writeID]string // see [orderedView]

	struck      bool    // struck is set once the injected engine fault has happened. The engine then rejects writes.
	sending     int     // the number of outgoing snapshots
	lost        bool    // the store has lost its log, and has not rejoined all shards
	mute        bool    // the store reports to no placement driver
	stream      *stream // its heartbeat stream to a driver, or nil
	powerLosses []powerLoss

	// rowsInDoubt is set if the store has changed its replicas' metadata records (rows), and the sync has failed. The
	// simulator cannot know whether that change will survive. It therefore skips the checks that depend on those
	// records until the store restarts.
	rowsInDoubt bool
}

// crashSignal is the panic value that crashes a simulated store in the middle of an event.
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
	if n.up() || n.away || n.world.failure != "" || n.id == n.world.causes.dead {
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
	n.world.causes.showDisk(n)
	if b := n.world.bank; b != nil && b.unsynced {
		n.store.SetTxnSync(false)
	}
	n.world.mark('S', uint64(n.id), uint64(n.incarnation))
	n.world.tracef("store %v starts incarnation %d", n.id, n.incarnation)
	isNew := func(peer ident.PeerID) bool { return !slices.Contains(n.rejoiningAtCrash, peer) }
	if slices.ContainsFunc(n.rejoining(), isNew) && !n.lost && !n.world.sealedEver() && !n.world.shape.splits && !n.world.shape.schedulers {
		n.world.fail("store %v kept its log and cannot resume from it: %v", n.id, n.store.Rejoining())
	}
	n.world.pd.register(n)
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
	n.staged, n.faultAwaitsStaging = map[engine.Space]*stagedCommit{}, false
	n.writtenKeys = map[writeID]string{}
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
		BeforeCreate:  func(ident.ShardID, uint32) error { return nil },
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

// faulted returns the callback for the simulated store's fatal errors. The callback crashes the store. It also fails
// the run, unless the simulator has injected the error.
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

// inject decides whether an operation of the simulated engine fails. The engine calls it before every operation. To
// plan a failure, the simulator sets n.fault, and puts the kind of operation in n.faultAt. Only the next operation of
// that kind fails.
func (n *node) inject(o mem.Operation) mem.Fault {
	if n.fault == nil || o != n.faultAt || n.sparesCommit() {
		return mem.Fault{}
	}
	f := *n.fault
	n.fault, n.struck = nil, true
	return f
}

// crash kills the simulated store's process, but not its machine. The engine's committed batches and all completed
// writes to the Raft log survive.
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
	// Sometimes let the peers notice the crash through refused connections. Do not do so while a scenario has paused
	// the clients: a refusal can wake an idle Raft group, and such a scenario must control what wakes the group.
	if !n.world.clientsPaused && n.world.odds(0.5) {
		n.refuseConnections()
	}
}

// A replica that has lost its Raft log gets a new ID, and must join its shard again. rejoining returns the IDs of
// this store's replicas that are still waiting to join.
func (n *node) rejoining() (peers []ident.PeerID) {
	for _, r := range n.store.Report() {
		if r.State == pdpb.ReplicaState_REPLICA_STATE_JOINING {
			peers = append(peers, ident.PeerID(r.Peer))
		}
	}
	return peers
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

// machineCrash simulates a power failure. The store loses its Raft log, and a random number of the engine's unsynced
// batches. Its replicas must then not take part in Raft under their old IDs.
func (n *node) machineCrash() {
	n.crash()
	n.losePower(n.world.rng.IntN(n.engine.Unsynced() + 1))
}

// losePower simulates a power failure of the store's machine. The Raft log is lost, and only the given number of the
// engine's unsynced batches survive.
func (n *node) losePower(surviving int) {
	n.crash()
	n.notePowerLoss()
	n.engine = n.engine.MachineCrash(surviving)
	n.loseLog()
	n.osBoot++
}

// loseLog deletes the store's Raft log files. That can happen to a real store, because systemd-logind removes a
// user's files in /dev/shm at logout.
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
