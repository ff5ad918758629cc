package sim

import (
	crand "crypto/rand"
	"fmt"
	"io"
	"math/rand/v2"
	"runtime/debug"

	"github.com/miruvor/miruvor/kvnode/transport"
)

// World is one run: virtual time, the random source, the cluster and its clients.
type World struct {
	seed uint64 // without the bit MajoritySeeds
	// majority is set if the seed had that bit.
	majority bool
	rng      *rand.Rand
	now      Time
	// clockOffset is added to all wall clocks, which otherwise start in 2023.
	clockOffset Time

	events  queue
	planned uint64 // the number of events scheduled so far

	shape          shape
	nodes          []*node // store n is at index n-1
	network        *network
	clients        []*client
	consumers      []*consumer
	clientsPaused  bool // clients begin no new operations
	snapshotsStall bool // if set, snapshot transfers make no progress
	pd             *pd
	checker        *Checker
	kept           keptChecker
	membership     *membership
	bank           *bank         // the workload for cross-shard transactions; nil in other runs
	collections    *collections  // nil in a run without collections
	etcd           *etcdWorkload // nil in a run without an etcd

	// observer records the run, so that it can be checked against the protocol's formal model in tools/lab/model. It
	// is nil in runs without that check.
	observer observer

	releases   releases
	durability durabilityChanges
	splits     splits
	causes     *causes

	verification verification

	// These count the snapshots that stores have received in full, those that they have installed, and the failed
	// transfers.
	staged, installed, failedSnapshots int
	departed                           int // how often a store was removed from a shard's members
	recovered                          int // the number of shard recoveries
	// recoveredWithout counts the shards that had to serve after the loss of all power and a disk.
	recoveredWithout int
	// localReads counts the reads that took the shortcut for a router in the store's own process. The store answers
	// such a read directly, under its lease.
	localReads int
	rolledBack int // see Result.RolledBack

	sessions            uint64 // the number of client sessions created
	leastSkew, mostSkew int64  // the lowest and highest skew that any store's clock has had, in ms

	failure string
	trace   io.Writer // nil if tracing is off
	hash    uint64
	steps   int
}

// observer watches a run without changing it.
type observer interface {
	afterEvent()
	sent(from *node, e *transport.Envelope)
	// "rebuilt" tells the observer that etcd's data is being rebuilt from a store's copy of that data. The argument
	// holds the shard records in the copy.
	rebuilt(from []shardRecord)
}

// newWorld makes the cluster of a seed. Its stores are not started yet.
func newWorld(seed uint64, dir string, trace io.Writer) *World {
	majority := seed&MajoritySeeds != 0
	seed &^= MajoritySeeds
	w := &World{
		seed: seed, majority: majority, rng: rand.New(rand.NewPCG(seed, 0x6d697275766f72)),
		trace: trace, hash: fnvOffset, releases: newReleases(seed),
	}
	crand.Reader = seededReader{rand.New(rand.NewPCG(seed, 0x72616674))}
	w.shape = drawShape(w)
	w.network = newNetwork(w)
	w.checker = newChecker(w)
	w.membership = newMembership(w)
	w.pd = newPD(w)
	w.causes = &causes{world: w, done: map[string]int{}}
	w.verification = newVerification()
	if w.shape.bank {
		w.bank = newBank(w)
	}
	if w.shape.bank && seed >= CollectionSeeds {
		w.collections = newCollections(w, overShards(seed, w.rng.IntN(1000)))
	}
	if seed >= EtcdSeeds {
		w.etcd = newEtcdWorkload(w)
	}
	for id := 1; id <= w.shape.stores; id++ {
		w.nodes = append(w.nodes, newNode(w, id, dir))
		w.nodes[id-1].setClock(7 * int64(id))
	}
	for id := 1; id <= w.shape.clients; id++ {
		w.clients = append(w.clients, newClient(w, id))
	}
	return w
}

// seededReader replaces crypto/rand.Reader, from which Raft draws its election timeouts (P-18).
type seededReader struct{ rng *rand.Rand }

func (c seededReader) Read(p []byte) (int, error) {
	for i := range p {
		p[i] = byte(c.rng.Uint32())
	}
	return len(p), nil
}

func (w *World) after(d Time, do func()) {
	w.planned++
	w.events.push(event{at: w.now + max(d, 0), order: w.planned, do: do})
}

// until runs events until the condition is true or the time limit has passed. It reports whether the condition became
// true. With a nil condition it runs to the limit.
func (w *World) until(limit Time, holds func() bool) bool {
	end := w.now + limit
	for w.failure == "" {
		if holds != nil && holds() {
			return true
		}
		if len(w.events) == 0 || w.events[0].at > end {
			w.now = end
			return false
		}
		e := w.events.pop()
		w.now = e.at
		w.steps++
		w.runEvent(e.do)
		if w.observer != nil {
			w.observer.afterEvent()
		}
	}
	return false
}

// poll is like World.until, but tests the condition only every pollInterval instead of after each event. Use it for a
// condition that is costly, and that stays true once it holds.
func (w *World) poll(limit Time, holds func() bool) bool {
	const pollInterval = 10 * millisecond
	end := w.now + limit
	for w.failure == "" {
		if holds() {
			return true
		}
		if w.now >= end {
			return false
		}
		w.advance(min(pollInterval, end-w.now))
	}
	return false
}

// advance moves virtual time forward by d, and runs the events that become due.
func (w *World) advance(d Time) { w.until(d, nil) }

// runEvent runs an event. A crashSignal crashes its store; any other panic fails the run.
func (w *World) runEvent(do func()) {
	defer func() {
		switch r := recover().(type) {
		case nil:
		case crashSignal:
			r.node.crash()
		default:
			w.fail("panic: %v\n%s", r, debug.Stack())
		}
	}()
	do()
}

// fail ends the run. Only the first failure is kept.
func (w *World) fail(format string, args ...any) {
	if w.failure == "" {
		w.failure = fmt.Sprintf("at %v: ", w.now) + fmt.Sprintf(format, args...)
		w.tracef("FAILURE %s", w.failure)
	}
}

// These are the constants of the FNV-1a hash. The simulator hashes whole words instead of bytes.
const (
	fnvOffset = 14695981039346656037
	fnvPrime  = 1099511628211
)

// mark mixes the given values and the current time into the run's hash. Two runs with the same seed must end with the
// same hash, which shows that the simulation is deterministic.
func (w *World) mark(words ...uint64) {
	for _, v := range append(words, uint64(w.now)) {
		w.hash = (w.hash ^ v) * fnvPrime
	}
}

func hashBytes(b []byte) uint64 {
	h := uint64(fnvOffset)
	for _, c := range b {
		h = (h ^ uint64(c)) * fnvPrime
	}
	return h
}

func (w *World) tracef(format string, args ...any) {
	if w.trace != nil {
		fmt.Fprintf(w.trace, "%10v  ", w.now)
		fmt.Fprintf(w.trace, format+"\n", args...)
	}
}

// String formats the time in milliseconds.
func (t Time) String() string { return fmt.Sprintf("%d.%03d ms", t/millisecond, t%millisecond) }

// odds returns true with the given probability.
func (w *World) odds(p float64) bool { return p > 0 && w.rng.Float64() < p }

// between draws from [least, most].
func (w *World) between(least, most Time) Time {
	return least + Time(w.rng.Int64N(int64(most-least)+1))
}

func pick[T any](w *World, choices ...T) T { return choices[w.rng.IntN(len(choices))] }
