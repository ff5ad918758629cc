package workload

import (
	"math/rand/v2"
	"sync"
	"sync/atomic"
)

// Population counts the keys of a load. All keys with an index below Size have been inserted, and inserts in
// progress have higher indexes.
type Population struct {
	size atomic.Uint64
	next atomic.Uint64

	mu   sync.Mutex
	done map[uint64]bool // the finished inserts that the field size does not include yet
}

// NewPopulation begins with n keys.
func NewPopulation(n uint64) *Population {
	p := &Population{done: map[uint64]bool{}}
	p.size.Store(n)
	p.next.Store(n)
	return p
}

// Size is how many keys may be asked for.
func (p *Population) Size() uint64 { return p.size.Load() }

// New gives out the index of a key to insert.
func (p *Population) New() uint64 { return p.next.Add(1) - 1 }

// Inserted records that an insert has finished. Call it also after an unknown outcome, because Size never
// grows past an unfinished index.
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

// Op is one operation.
type Op struct {
	Kind  Kind
	Index uint64 // the index of the key
	Limit int    // the most records that a scan returns
}

// maxScan is YCSB's longest scan.
const maxScan = 100

// Generator gives out operations for one caller.
type Generator struct {
	mix  Mix
	keys Distribution
	pop  *Population
	rand *rand.Rand
}

// NewGenerator makes the generator of one caller. The distribution is cloned.
func NewGenerator(m Mix, d Distribution, p *Population, seed, caller uint64) *Generator {
	return &Generator{mix: m, keys: d.Clone(), pop: p, rand: rand.New(rand.NewPCG(seed, caller))}
}

// Next is the caller's next operation.
func (g *Generator) Next() Op {
	op := Op{Kind: g.mix.pick(g.rand.Float64())}
	switch op.Kind {
	case Insert:
		op.Index = g.pop.New()
		return op
	case Scan:
		op.Limit = 1 + g.rand.IntN(maxScan)
	case Read, Update, ReadModifyWrite: // these kinds need only a key
	}
	op.Index = g.keys.Next(g.rand, g.pop.Size())
	return op
}
