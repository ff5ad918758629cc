package sim

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/kvnode/transport"
)

// A store whose disk hangs gives up its leaderships, unless the other stores' disks hang too (R50). In the simulator,
// a store checks its disk once per tick, and needs half a second to detect a hang.
const (
	// hungTimeout is how long a shard may take to replace a leader whose disk hangs. It allows for detecting the
	// hang, for a failed leadership transfer, and for several elections.
	hungTimeout = 2500 * millisecond
	// A store whose disk has hung keeps warning the other stores about that disk for a while. hungForgotten is how
	// long to wait after the hang until those warnings have stopped.
	hungForgotten = 3 * second
)

func hungDiskScenarios() []scenario {
	return []scenario{
		{name: "hung disk", act: hungDisk, chaos: true},
		{name: "hung disk without a transfer", act: hungDiskWithoutTransfer, chaos: true},
		{name: "hung disk of a quiesced leader", act: hungQuiescedLeader, chaos: true},
		{name: "hung worker", act: hungWorker, chaos: true},
		{name: "all disks hang", act: allDisksHang, chaos: true},
	}
}

// hang simulates a hung disk. It blocks some of the store's simulated goroutines (loops) until resume() is called.
// show() must make the hang visible to the store's disk watchdog, and return a function that undoes this.
func (n *node) hang(show func() (end func()), loops ...*loop) (resume func()) {
	n.world.mark('H', uint64(n.id))
	n.world.tracef("the disk of store %v hangs", n.id)
	for _, l := range loops {
		l.hung = true
	}
	end := show()
	return func() {
		for _, l := range loops {
			l.hung = false
		}
		end()
		n.kick()
	}
}

func (n *node) loopsOf(kinds ...loopKind) []*loop {
	return slices.DeleteFunc(slices.Clone(n.loops), func(l *loop) bool { return !slices.Contains(kinds, l.kind) })
}

// hangDisk simulates a hung data disk. It blocks each of the store's simulated goroutines that uses the disk.
func (n *node) hangDisk() (resume func()) {
	return n.hang(n.stepper.HangSync, n.loopsOf(applierLoop, recorderLoop, readerLoop, logSyncLoop, syncerLoop, copierLoop)...)
}

// mustReplace fails the run unless another store soon takes over the leadership from the hung store. It then lets the
// hung store resume its blocked work.
func (w *World) mustReplace(hung *node, resume func()) {
	defer resume()
	if !w.poll(hungTimeout, func() bool { l := w.leader(targetShard); return l != nil && l != hung }) {
		w.fail("shard %v has no other leader %v after the disk of store %v began to hang", targetShard, hungTimeout, hung.id)
	}
	w.clientsPaused = false
	w.awaitWrites(5, 300*millisecond)
}

// settledLeader returns the leader once all replicas have caught up. The wait is needed because a leader with a hung
// disk cannot bring a lagging replica up to date.
func (w *World) settledLeader() *node {
	w.advance(w.between(20*millisecond, 200*millisecond))
	w.clientsPaused = true
	w.advance(300 * millisecond)
	w.clientsPaused = false
	leader, _ := w.roles()
	return leader
}

func hungDisk(w *World) {
	if leader := w.settledLeader(); leader != nil {
		w.mustReplace(leader, leader.hangDisk())
	}
}

func hungDiskWithoutTransfer(w *World) {
	w.network.filter = func(_ link, m *transport.Envelope) verdict {
		if m.Message.Type == raftpb.MsgTimeoutNow {
			return drop
		}
		return deliver
	}
	hungDisk(w)
	w.network.heal()
}

func hungQuiescedLeader(w *World) {
	if leader := w.quiescedLeader(); leader != nil {
		w.mustReplace(leader, leader.hangDisk())
	}
	w.clientsPaused = false
}

// hungWorker blocks only the worker that runs the leader of a quiesced Raft group. The group must get a new leader,
// even if another worker keeps sending the store's heartbeats.
func hungWorker(w *World) {
	if leader := w.quiescedLeader(); leader != nil {
		i := leader.stepper.WorkerOf(targetShard)
		show := func() func() { return leader.stepper.HangWorker(i) }
		w.mustReplace(leader, leader.hang(show, leader.loopsOf(workerLoop)[i]))
	}
	w.clientsPaused = false
}

// allDisksHang makes the syncs of all stores hang for a second. Each hang begins at most one tick after the previous
// one. No leader may transfer its leadership, because no other store has a better disk.
func allDisksHang(w *World) {
	w.network.filter = func(l link, m *transport.Envelope) verdict {
		if m.Message.Type == raftpb.MsgTimeoutNow {
			w.fail("store %v transfers shard %v, although all disks are alike", l.from, m.Shard)
		}
		return deliver
	}
	w.clientsPaused = true
	for _, n := range w.nodes {
		w.after(second, n.hang(n.stepper.HangSync, n.loopsOf(syncerLoop)...))
		w.advance(w.between(0, tick))
	}
	w.advance(second + hungForgotten)
	w.clientsPaused = false
	w.network.heal()
}
