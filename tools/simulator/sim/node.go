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
	"github.com/miruvor/miruvor/kvnode/segment"
	"github.com/miruvor/miruvor/kvnode/store"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard"
	"github.com/miruvor/miruvor/shard/engine/mem"
)

const clusterID = ident.ClusterID(1)

// node is a store's machine: what outlives its process, and the process.
type node struct {
	world *World
	id    ident.StoreID

	// Outlives the process.
	engine *mem.Engine
	dir    string // of the segments
	osBoot int    // counts the machine's lives
	places map[uint32]*place
	rows   map[ident.ShardID]*localpb.Replica // the catalogue
	leftAt map[ident.PeerID]Time              // when its replicas applied that they had left
	names  map[ident.PeerID]bool              // of its replicas in the newest life
	// promises is where the replicas stood in the last clean stop.
	promises map[ident.PeerID]standing

	newest level.Level // of the release that it last started with

	// The process; nil while it is down.
	life  int
	store *store.Store
	hand  store.StepDriver
	local *store.Local
	files *segment.Dir
	loops []*loop

	ticks     int                   // of this life
	resumed   map[ident.PeerID]bool // go on under their names
	slowTicks Time                  // added to every tick
	deaf      bool                  // its ticker stands still
	skew      int64                 // ms by which its wall clock is ahead
	fuse      int                   // messages until the process dies in the middle of a turn; 0: none
	fault     *mem.Fault
	faultAt   mem.Operation // where the fault strikes
	struck    bool          // it did: the engine takes no more writes, and soon the store will see
	carrying  int           // states that it sends
	lost      bool          // it lost its log, and is not back under new names everywhere
	mute      bool          // it reports to no placement driver
	stream    *stream       // to one of them; nil: none
	// blackouts are the losses of its machine's power.
	blackouts []blackoutOf
}

// death is the panic with which a process ends in the middle of an event.
type death struct{ node *node }

var errStaged = errors.New("a fault that the plan staged")

func newNode(w *World, id int, dir string) *node {
	return &node{
		world: w, id: ident.StoreID(id), engine: mem.New(mem.Options{}),
		dir: filepath.Join(dir, fmt.Sprint(id)), places: map[uint32]*place{},
		rows: map[ident.ShardID]*localpb.Replica{}, leftAt: map[ident.PeerID]Time{},
	}
}

func (n *node) up() bool { return n.store != nil }

// start begins a process life as the daemon does.
func (n *node) start() {
	if n.up() || n.world.failure != "" {
		return
	}
	n.life++
	n.newest = n.world.releases.next()
	if err := n.open(); err != nil {
		n.world.fail("store %v does not start: %v", n.id, err)
		return
	}
	n.hand = n.store.StepDriver()
	n.world.mark('S', uint64(n.id), uint64(n.life))
	n.world.say("store %v starts its life %d", n.id, n.life)
	if u := n.store.Rejoining(); len(u) > 0 && !n.lost && !n.world.sealedEver() {
		n.world.fail("store %v kept its log and cannot go on with it: %v", n.id, u)
	}
	n.world.pd.register(n)
	n.world.pd.learn(n.store.Report())
	n.keepsPromises()
	n.takePlaces()
	n.makeLoops()
	n.kick()
	n.tickLater(n.life)
	n.syncLater(n.life)
}

func (n *node) open() error {
	w := n.world
	n.engine.Inject(n.inject)
	e := tap{Engine: n.engine, node: n}
	osBoot := fmt.Sprint("os-", n.osBoot)
	local, err := store.OpenLocal(e, osBoot, w.rng.Uint64)
	if err != nil {
		return err
	}
	if local.Identity.Store == 0 {
		if err := local.Admit(clusterID, n.id); err != nil {
			return err
		}
	}
	boot := ident.Boot(local.Boot.Boot)
	files, err := segment.Open(segment.Options{
		Path: n.dir, Boot: boot, Workers: w.shape.workers, FileBytes: w.shape.fileBytes, BudgetBytes: 32 << 20,
		CrowdedBytes: 4 * w.shape.fileBytes,
		Owner:        segment.Owner{Cluster: clusterID, Store: n.id, OSBoot: osBoot}, Disk: w.shape.disk,
	})
	if err != nil {
		return err
	}
	n.local, n.files = local, files
	n.store, err = store.Open(store.Config{
		Cluster: clusterID, Store: n.id, Boot: boot, Local: local, Engine: e, Network: sender{n},
		Segments: files, LogDir: n.dir, Workers: w.shape.workers, Readers: 1, RetainBytes: w.shape.retain, PinnedBytes: 1 << 20,
		TurnBytes: int(w.shape.fileBytes / 16),
		Permit:    func([]ident.StoreID) bool { return true }, Snapshots: carrier{n},
		Fault: n.faulted(n.life), PeerLevel: w.peerLevel,
		Raft: shard.Config{Clock: n.clock, Elapsed: n.elapsed, ElectionTicks: electionTicks, Newest: n.newest},
		Sync: w.shape.sync, TickEvery: time.Duration(tick) * time.Microsecond,
		MaxClockSkew: time.Duration(maxSkew) * time.Microsecond, QuiesceAfter: w.shape.sleepAfter, Leases: w.shape.leases, Boottime: n.boottime,
	})
	return err
}

// faulted ends the process. Unless the plan staged the cause it is a find.
func (n *node) faulted(life int) func(error) {
	return func(err error) {
		if n.life != life || !n.up() {
			return
		}
		if !errors.Is(err, errStaged) {
			n.world.fail("store %v stops: %v", n.id, err)
		}
		panic(death{n})
	}
}

// inject is asked by the engine before every operation.
func (n *node) inject(o mem.Operation) mem.Fault {
	if n.fault == nil || o != n.faultAt {
		return mem.Fault{}
	}
	f := *n.fault
	n.fault, n.struck = nil, true
	return f
}

// crash ends the process, and nothing else: batches that were committed and
// frames that were published are there.
func (n *node) crash() {
	if !n.up() {
		return
	}
	n.world.mark('C', uint64(n.id))
	n.world.say("store %v dies", n.id)
	n.hand.Crash()
	n.files.Close()
	n.engine = n.engine.ProcessCrash()
	n.store, n.local, n.files, n.loops, n.fuse, n.fault = nil, nil, nil, nil, 0, nil
	n.carrying, n.struck = 0, false
	if n.world.odds(0.3) {
		n.tear()
	}
}

// tear leaves half a write behind the published length of the newest file that
// was written to.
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
		_, _ = f.WriteString("torn in the middle of a write") // a tail more or less does not matter
		return
	}
}

// machineCrash ends the machine: memory is gone, and of the engine what was
// not synced, in part. Without its log the store must not act for its shards.
func (n *node) machineCrash() {
	n.crash()
	n.blackout()
	n.engine = n.engine.MachineCrash(n.world.rng.IntN(n.engine.Unsynced() + 1))
	n.loseLog()
	n.osBoot++
}

// loseLog takes the segments away, as logind does to a user who logs out.
func (n *node) loseLog() {
	n.lost = true
	n.world.say("store %v loses its log", n.id)
	if err := os.RemoveAll(n.dir); err != nil {
		n.world.fail("remove %s: %v", n.dir, err)
	}
}

// reports are what the store says of its replicas, nothing while it is down.
func (n *node) reports() []*pdpb.ReplicaReport {
	if !n.up() {
		return nil
	}
	return n.store.Report()
}
