package workload

import (
	"math/rand/v2"
	"sync"
	"sync/atomic"
)

// Population counts the keys that exist while a benchmark inserts more. Keys are numbered from 0, and all keys below
// Size have been inserted. Later keys may still be in flight.
type Population struct {
	size atomic.Uint64
	next atomic.Uint64

	mu sync.Mutex
	// Inserts can finish out of order. "done" holds the numbers of inserted keys that "size" cannot include yet,
	// because an earlier insert is still running.
	done map[uint64]bool
}

// NewPopulation returns a Population in which n keys already exist.
func NewPopulation(n uint64) *Population {
	p := &Population{done: map[uint64]bool{}}
	p.size.Store(n)
	p.next.Store(n)
	return p
}

// Size returns the number of inserted keys from which reads and updates may choose.
func (p *Population) Size() uint64 { return p.size.Load() }

// New gives out the index of a key to insert.
func (p *Population) New() uint64 { return p.next.Add(1) - 1 }

// Inserted records that the insert of the key with this index has finished. Call it even if the insert's outcome is
// unknown. Otherwise Population.Size would stay at this index forever.
func (p *Population) Inserted(index uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.done[index] = true
	size := p.size.Load()
	for p.done[size] {
		delete(p.done, size)
		size++
	}
	p.size.Store(size)
}

// Op is one operation of a benchmark's workload.
type Op struct {
	Kind  Kind
	Index uint64 // the index of the key
	Limit int    // the most records that a scan returns
}

// maxScan is YCSB's longest scan.
const maxScan = 100

// Generator produces the random operations of one goroutine of a benchmark.
type Generator struct {
	mix  Mix
	keys Distribution
	pop  *Population
	rand *rand.Rand
}

// NewGenerator returns a Generator with its own clone of d. Give each goroutine a different number in "caller", so
// that they generate different operations from the same seed.
func NewGenerator(m Mix, d Distribution, p *Population, seed, caller uint64) *Generator {
	return &Generator{mix: m, keys: d.Clone(), pop: p, rand: rand.New(rand.NewPCG(seed, caller))}
}

// Next returns the next random operation.
func (g *Generator) Next() Op {
	op := Op{Kind: g.mix.pick(g.rand.Float64())}
	switch op.Kind {
	case Insert:
		op.Index = g.pop.New()
		return op
	case Scan:
		op.Limit = 1 + g.rand.IntN(maxScan)
	case Read, Update, ReadModifyWrite, Range: // these kinds need only a key
	}
	op.Index = g.keys.Next(g.rand, g.pop.Size())
	return op
}
