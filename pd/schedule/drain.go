package schedule

import (
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/operation"
	"github.com/miruvor/miruvor/pd/placement"
)

func planDrain(ps *pass) {
	draining := false
	for at := range ps.Stores {
		draining = draining || ps.Stores[at].Draining
	}
	if !draining {
		return
	}
	for i := range ps.Shards {
		if ps.full(true) {
			return
		}
		if leaver := ps.drained(&ps.Shards[i]); leaver != 0 && ps.idle(i) {
			ps.evacuate(i, leaver)
		}
	}
}

// drained checks whether any of the shard's stores is being drained. It returns the first such store, or zero.
func (ps *pass) drained(sh *cluster.ShardInfo) ident.StoreID {
	for i := range sh.Peers {
		if store := ps.Store(sh.Peers[i].Store()); store != nil && store.Draining {
			return store.ID
		}
	}
	return 0
}

func (ps *pass) evacuate(i int, leaver ident.StoreID) {
	sh := &ps.Shards[i]
	layout := operation.Of(sh)
	if p := sh.Peer(leaver); p.Learns() || len(layout.Voters) > ps.Rules.Replicas {
		ps.add(i, ps.leaderAway(sh, layout.Without(leaver), leaver), true, "store %v is being drained", leaver)
		return
	}
	q := &placement.Question{Shard: sh, Staying: otherVoters(sh, leaver, nil), Urgent: true}
	on, ok := ps.newcomer(q)
	switch {
	case ok:
		ps.add(i, ps.leaderAway(sh, layout.Without(leaver).With(on), leaver), true, "store %v is being drained", leaver)
	case !ps.makeWay(i, leaver, true, ps.admitsAfter(q)):
		ps.say("no store can take the place of store %v, which is being drained", leaver)
	}
}

func explainDrain(ps *pass, sh *cluster.ShardInfo) {
	leaver := ps.drained(sh)
	if leaver == 0 {
		return
	}
	if i := ps.Index(sh.ID); ps.idle(i) {
		ps.evacuate(i, leaver)
	}
}

func explainDrainOf(ps *pass, at int) {
	store := &ps.Stores[at]
	if !store.Draining {
		return
	}
	held, _ := ps.shardsOf()
	ps.say("it is being drained: %s left, %s under way", plural.Of(len(held[at]), "replica"), plural.Of(ps.leaving(store.ID), "move"))
	for _, i := range held[at] {
		if !ps.busy[i] {
			ps.say("shard %v waits:", ps.Shards[i].ID)
			ps.evacuate(int(i), store.ID)
			return // explaining one waiting shard is enough
		}
	}
}

// leaving counts the operations that take a replica off a store.
func (ps *pass) leaving(store ident.StoreID) (n int) {
	for _, op := range ps.controller.Running() {
		if op.From.Has(store) && !op.To.Has(store) {
			n++
		}
	}
	return n
}
