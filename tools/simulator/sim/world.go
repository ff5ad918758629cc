package sim

import (
	crand "crypto/rand"
	"fmt"
	"io"
	"math/rand/v2"
	"runtime/debug"
)

// World is one run: its time, its chance, and everything that lives in it.
type World struct {
	seed uint64
	rng  *rand.Rand
	now  Time

	events  queue
	planned uint64 // events so far

	shape   shape
	nodes   []*node // store n at n-1
	network *network
	clients []*client
	hushed  bool // the clients pause
	pd      *pd
	witness *Witness
	belongs *belonging

	releases releases

	staged, installed, sentInVain int // snapshots
	departed                      int // stores that left a shard for good
	reformed                      int // generations behind the first

	sessions            uint64 // that clients have
	leastSkew, mostSkew int64  // of any clock, ever

	failure string
	trace   io.Writer // nil: none
	hash    uint64
	steps   int
}

// newWorld makes the cluster of a seed. Its stores are not started yet.
func newWorld(seed uint64, dir string, trace io.Writer) *World {
	w := &World{
		seed: seed, rng: rand.New(rand.NewPCG(seed, 0x6d697275766f72)),
		trace: trace, hash: fnvOffset, releases: newReleases(seed),
	}
	crand.Reader = chance{rand.New(rand.NewPCG(seed, 0x72616674))}
	w.shape = drawShape(w)
	w.network = newNetwork(w)
	w.witness = newWitness(w)
	w.belongs = newBelonging(w)
	w.pd = newPD(w)
	for id := 1; id <= w.shape.stores; id++ {
		w.nodes = append(w.nodes, newNode(w, id, dir))
		w.nodes[id-1].setClock(7 * int64(id))
	}
	for id := 1; id <= w.shape.clients; id++ {
		w.clients = append(w.clients, newClient(w, id))
	}
	return w
}

// chance is Raft's randomness (P-18).
type chance struct{ rng *rand.Rand }

func (c chance) Read(p []byte) (int, error) {
	for i := range p {
		p[i] = byte(c.rng.Uint32())
	}
	return len(p), nil
}

// after plans an event.
func (w *World) after(d Time, do func()) {
	w.planned++
	w.events.push(event{at: w.now + max(d, 0), order: w.planned, do: do})
}

// until lets time pass until holds reports true, and reports whether it did
// before the limit. A nil holds means the whole time.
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
		w.happen(e.do)
	}
	return false
}

// pass lets time pass.
func (w *World) pass(d Time) { w.until(d, nil) }

// happen runs an event. A process may die in the middle of it; any other panic
// is a find.
func (w *World) happen(do func()) {
	defer func() {
		switch r := recover().(type) {
		case nil:
		case death:
			r.node.crash()
		default:
			w.fail("panic: %v\n%s", r, debug.Stack())
		}
	}()
	do()
}

// fail ends the run; the first find counts.
func (w *World) fail(format string, args ...any) {
	if w.failure == "" {
		w.failure = fmt.Sprintf("at %v: ", w.now) + fmt.Sprintf(format, args...)
		w.say("FAILURE %s", w.failure)
	}
}

// FNV-1a, word by word.
const (
	fnvOffset = 14695981039346656037
	fnvPrime  = 1099511628211
)

// mark adds to the hash by which two runs are compared.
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

// say adds a line to the trace for people.
func (w *World) say(format string, args ...any) {
	if w.trace != nil {
		fmt.Fprintf(w.trace, "%10v  ", w.now)
		fmt.Fprintf(w.trace, format+"\n", args...)
	}
}

// String writes milliseconds.
func (t Time) String() string { return fmt.Sprintf("%d.%03d ms", t/millisecond, t%millisecond) }

// Dice.

func (w *World) odds(p float64) bool { return p > 0 && w.rng.Float64() < p }

// between draws from [least, most].
func (w *World) between(least, most Time) Time {
	return least + Time(w.rng.Int64N(int64(most-least)+1))
}

func pick[T any](w *World, choices ...T) T { return choices[w.rng.IntN(len(choices))] }
