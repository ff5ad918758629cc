package schedule

import (
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/operation"
	"github.com/miruvor/miruvor/pd/placement"
)

const drainScheduler = "drain"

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
		ps.drain(i)
	}
}

// drain plans to move one replica of shard i off a draining store. It tries each such store, so that a drain that
// cannot end holds up no other.
func (ps *pass) drain(i int) {
	sh := &ps.Shards[i]
	for j := range sh.Peers {
		store := ps.Store(sh.Peers[j].Store())
		if store == nil || !store.Draining {
			continue
		}
		if !ps.idle(i) {
			return
		}
		ps.evacuate(i, store.ID)
	}
}

func (ps *pass) evacuate(i int, leaver ident.StoreID) {
	sh := &ps.Shards[i]
	layout := operation.Of(sh)
	if p := sh.Peer(leaver); p.Learns() || (len(layout.Voters) > ps.Rules.Replicas && sh.Weakest(p)) {
		ps.add(i, ps.leaderAway(sh, layout.Without(leaver), leaver), true, "store %v is being drained", leaver)
		return
	}
	q := &placement.Question{Shard: sh, Staying: otherVoters(sh, leaver, nil), Urgent: true}
	on, ok := ps.newcomer(q)
	if !ok {
		ps.say("no store can take the place of store %v, which is being drained", leaver)
		return
	}
	ps.add(i, ps.leaderAway(sh, layout.Without(leaver).With(on), leaver), true, "store %v is being drained", leaver)
}

func explainDrain(ps *pass, sh *cluster.ShardInfo) { ps.drain(ps.Index(sh.ID)) }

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
