package sim

import (
	"math/bits"

	"github.com/miruvor/miruvor/kvnode/store"
	"github.com/miruvor/miruvor/shard/engine"
)

// submit passes a request to the store. In half of the runs it first tries a local read, as a router in the
// store's process does (R82). All other work goes on between the steps of that read.
func (n *node) submit(r *store.Request) {
	var read *store.LocalRead
	// Choose by the parity of the seed's bits. With the seed modulo 2, some scenarios would never have local reads.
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

// continueLocalRead runs the next step after a pause, which sometimes outlasts an election.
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

// dropLocalRead ends the local read in progress without a response. The store's Close would otherwise wait for that
// read.
func (n *node) dropLocalRead() {
	if n.localRead != nil {
		n.localRead.Finish()
		n.localRead = nil
	}
}

// GetCached reports a cache miss at random. Otherwise it is GetMany, and fails on damaged blocks.
func (v damageableView) GetCached(all [][]byte, found func(i int, value []byte, ok bool)) error {
	if v.node.world.odds(0.05) {
		return engine.ErrNotCached
	}
	return v.GetMany(all, found)
}

// GetCached is GetMany, so that writes can be applied in the middle of a local read too.
func (v observedView) GetCached(all [][]byte, found func(i int, value []byte, ok bool)) error {
	return v.GetMany(all, found)
}
