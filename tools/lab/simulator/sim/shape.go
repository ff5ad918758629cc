package sim

import "github.com/miruvor/miruvor/kvnode/store"

// shape holds the parameters of a run, drawn once from its seed.
type shape struct {
	stores, shards, workers, clients int
	replicas                         int // the number of replicas of each shard
	members                          [][]int

	// These are the probabilities that a message between stores is lost or duplicated while faults last.
	loss, double float64
	lateOdds     float64 // the probability that a message comes very late
	latency      Time    // the longest ordinary delay of a message
	// The longest scheduling delay of each loop.
	workerDelay, applierDelay, recorderDelay, readerDelay Time

	// largeValues causes frequent log truncation and segment rotation.
	largeValues bool
	fileBytes   int64
	// retain bounds the size of a store's logs in memory. If the field tinyLog is set, a replica that misses a few
	// writes needs a snapshot.
	retain  int64
	tinyLog bool
	// The size and the longest delay of a snapshot chunk.
	chunkBytes int
	chunkDelay Time
	// moves adds spare stores and moves replicas between stores.
	moves bool
	// early lets the faults begin before the shards are formed.
	early bool

	// quorumLoss lets any number of stores lose their logs.
	quorumLoss bool

	disk      bool // the Raft log is on disk
	sync      store.SyncPolicy
	syncDelay Time

	spills bool // stores keep the entries that a member lacks on disk
	leases bool // leaders serve reads under leases
	// quiesceAfter is the number of idle ticks before a group quiesces; a negative value means never. If the field
	// lazy is set, clients pause so that groups can quiesce.
	quiesceAfter int
	lazy         bool

	faultDuration Time // how long the random faults last
	keys          int  // the number of ordinary keys in each initial shard

	// splits lets shards split. The copier reads copyStepBytes at a time.
	splits        bool
	copyStepBytes int
	copierDelay   Time

	// bank replaces the ordinary clients by the bank workload, which runs transactions over shards (txn.go).
	bank bool
}

// tick is the nominal tick interval: elections take 100 to 200 ms.
const tick = 10 * millisecond

func drawShape(w *World) shape {
	s := shape{
		stores:  pick(w, 3, 3, 3, 5),
		shards:  2 + w.rng.IntN(3),
		workers: 1 + w.rng.IntN(2),
		clients: 3 + w.rng.IntN(6),

		loss:     pick(w, 0, 0.01, 0.05),
		double:   pick(w, 0, 0.02, 0.1),
		lateOdds: pick(w, 0, 0.002, 0.01),
		latency:  pick[Time](w, 1, 3, 10) * millisecond,

		workerDelay:   pick(w, 100*microsecond, millisecond),
		applierDelay:  pick(w, 100*microsecond, millisecond, 5*millisecond),
		recorderDelay: pick(w, 200*microsecond, 2*millisecond),
		readerDelay:   pick(w, 100*microsecond, 2*millisecond),

		largeValues: w.odds(0.1),
		fileBytes:   pick(w, 8<<10, 64<<10, int64(1<<20)),
		early:       w.odds(0.2),
	}
	if w.seed%13 == 0 { // rarely, because idle workers only make a run slower
		s.workers = 1 + int(w.seed/13%16)
	}
	s.retain, s.chunkBytes = 1<<20, pick(w, 64, 512, 4<<10)
	s.chunkDelay = pick(w, 300*microsecond, 3*millisecond, 10*millisecond)
	if s.tinyLog = w.odds(0.4); s.tinyLog {
		s.retain = int64(s.workers) * pick[int64](w, 1<<10, 2<<10, 8<<10)
		// Spilled entries make snapshots unnecessary, so only half of the runs spill. The scripted split scenarios
		// never spill, because they wait for snapshots.
		s.spills = w.seed/7%2 == 0 && directedSplitOf(w.seed) == nil
	}
	s.replicas = 3
	if s.stores == 5 && w.odds(0.5) {
		s.replicas = 5
	}
	if s.moves = w.odds(0.3); s.moves {
		s.replicas, s.early = pick(w, 1, 1, 3, 3, 3, 3, 5), false
		s.stores = s.replicas + 1 + w.rng.IntN(2)
	}
	for range s.shards {
		s.members = append(s.members, w.rng.Perm(s.stores)[:s.replicas])
	}
	s.drawDurability(w)
	s.leases = w.odds(0.4)
	s.quiesceAfter, s.lazy = pick(w, -1, 3, 20), w.odds(0.3)
	s.drawQuorumLoss(w)
	s.faultDuration, s.keys = faultDuration, keyCount
	if w.seed >= SplitSeeds {
		s.drawSplits(w)
	}
	if p := bankScenarioOf(w.seed); p != nil {
		s.drawBank(w, p)
	}
	return s
}
