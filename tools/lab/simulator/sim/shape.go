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
	// The simulator runs each of a store's loops after a random delay. These are the longest delays, by kind of loop.
	workerDelay, applierDelay, recorderDelay, readerDelay Time

	// largeValues causes frequent log truncation and segment rotation.
	largeValues bool
	fileBytes   int64
	// retain limits the bytes of Raft log that a store keeps in memory. If tinyLog is set, the limit is so low that a
	// replica which misses a few writes cannot catch up from that log.
	retain  int64
	tinyLog bool
	// The size and the longest delay of a snapshot chunk.
	chunkBytes int
	chunkDelay Time
	// moves is set if the run has spare stores, and its drivers move replicas between stores.
	moves bool
	// schedulers is set if the real schedulers decide on those moves.
	schedulers bool
	// If early is set, the faults begin without waiting for the shards' Raft groups to start.
	early bool

	// quorumLoss lets any number of stores lose their logs.
	quorumLoss bool

	disk      bool // the Raft log is on disk
	sync      store.SyncPolicy
	syncDelay Time

	spills bool // stores spill entries to disk for a replica that lags
	leases bool // leaders serve reads under leases
	// quiesceAfter is the number of idle ticks before a Raft group quiesces; a negative value means never. If "lazy" is
	// set, clients pause so that groups can quiesce.
	quiesceAfter int
	lazy         bool

	faultDuration Time // how long the random faults last
	keys          int  // the number of ordinary keys in each initial shard

	// splits lets shards split. A store copies the parent's data to the children in steps of copyStepBytes.
	splits        bool
	copyStepBytes int
	copierDelay   Time

	// bank replaces the ordinary clients with the bank workload (txn.go).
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
	// In every 13th run, give each store up to 16 workers. Such runs are rare because idle workers slow the simulator
	// down.
	if w.seed%13 == 0 {
		s.workers = 1 + int(w.seed/13%16)
	}
	s.retain, s.chunkBytes = 1<<20, pick(w, 64, 512, 4<<10)
	s.chunkDelay = pick(w, 300*microsecond, 3*millisecond, 10*millisecond)
	if s.tinyLog = w.odds(0.4); s.tinyLog {
		s.retain = int64(s.workers) * pick[int64](w, 1<<10, 2<<10, 8<<10)
		// Turn spilling on in only half of the runs with a tiny log. In the other half, lagging replicas need
		// snapshots, which must be tested too. Keep spilling off in the scripted split scenarios, because they wait
		// for snapshots.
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
	if w.majority {
		s.drawMajority(w)
	}
	if m := w.majorityScene(); m != nil {
		m.reshape(w, &s)
	}
	if w.seed >= SchedulerSeeds && w.seed < TransactionSeeds {
		s.drawSchedulers(w)
	}
	if w.seed >= SplitSeeds {
		s.drawSplits(w)
	}
	if w.seed >= EtcdSeeds {
		s.drawEtcd(w)
	}
	if p := bankScenarioOf(w.seed); p != nil {
		s.drawBank(w, p)
	}
	return s
}
