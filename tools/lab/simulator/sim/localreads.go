package sim

import (
	"math/bits"

	"github.com/miruvor/miruvor/kvnode/store"
	"github.com/miruvor/miruvor/shard/engine"
)

// submit passes a request to the simulated store. In half of the runs it first tries a local read, the shortcut that
// a router uses when it runs in the store's process (R82). That read runs in several steps, and other simulated
// events can happen between them.
func (n *node) submit(r *store.Request) {
	var read *store.LocalRead
	// In half of the runs, first try a local read. The number of set bits in the seed selects those runs. seed%2 would
	// not do, because some scenarios get only even seeds or only odd seeds.
	if bits.OnesCount64(n.world.seed)%2 == 1 {
		read = n.store.LocalReads.Begin(r.Call)
	}
	if read == nil {
		n.store.Submit(r)
		return
	}
	n.localRead = read
	n.continueLocalRead(func() {
		n.reading = true
		defer func() { n.reading = false }()
		read.Run()
		n.continueLocalRead(func() { n.finishLocalRead(r) })
	})
}

// continueLocalRead schedules the next step of a local read. The step runs after a random pause, which is sometimes
// longer than an election.
func (n *node) continueLocalRead(step func()) {
	w, read := n.world, n.localRead
	longest := w.shape.readerDelay
	if w.odds(0.005) {
		longest = 3 * electionTicks * tick
	}
	w.after(w.between(microsecond, longest), func() {
		if n.localRead == read {
			step()
			n.kick()
		}
	})
}

func (n *node) finishLocalRead(r *store.Request) {
	response := n.localRead.Finish()
	n.localRead = nil
	if response == nil {
		n.store.Submit(r)
		return
	}
	n.world.localReads++
	n.world.tracef("store %v serves a read of shard %d locally", n.id, r.Call.Target.Shard)
	r.Respond(r, response)
}

// dropLocalRead abandons n.localRead. The store's Close would otherwise wait for that read.
func (n *node) dropLocalRead() {
	if n.localRead != nil {
		n.localRead.Finish()
		n.localRead = nil
	}
}

// GetCached sometimes simulates a cache miss. Otherwise it calls GetMany, which may fail on simulated bad disk
// blocks.
func (v damageableView) GetCached(all [][]byte, found func(i int, value []byte, ok bool)) error {
	if v.node.world.odds(0.05) {
		return engine.ErrNotCached
	}
	return v.GetMany(all, found)
}

// GetCached stands in for a read from the engine's cache. Like GetMany, it sometimes lets the simulated store apply
// writes in the middle of the read.
func (v observedView) GetCached(all [][]byte, found func(i int, value []byte, ok bool)) error {
	return v.GetMany(all, found)
}
