package sim

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/pd/rebuild"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// lossEvery says that one run in this many may lose the placement drivers' data in etcd.
const lossEvery = 5

// etcdLoss destroys the simulated etcd's data at random times, and rebuilds it with the real pd/rebuild (R51). The
// rebuild uses the copies of etcd's records that the stores keep. A simulated store's copy is only a version number,
// which selects an element of etcdLoss.states.
type etcdLoss struct {
	pd      *pd
	enabled bool
	// "lost" is true from the loss of etcd's data until its rebuild.
	//
	// lostVersion is the version that etcd's state had when it was lost. Each instruction carries such a version, and
	// is dropped if that is at most lostVersion. This mimics a real loss, which breaks the connections with the
	// instructions in flight.
	lost        bool
	lostVersion uint64
	// states holds every saved state of etcd. Version i is at index i-1.
	states []etcdState
}

type etcdState struct {
	records  []shardRecord
	registry []registered
}

// enable lets the simulator destroy etcd's data at random times, until the run's faults end. It has an effect in only
// one of every lossEvery runs.
func (l *etcdLoss) enable() {
	if w := l.pd.world; w.seed%lossEvery == 1 && w.bank == nil && !l.enabled {
		l.enabled = true
		w.after(w.between(0, w.shape.faultDuration), l.strike)
	}
}

// noteWrite is called after each write to the simulated etcd. It appends etcd's new state to l.states.
//
// Sometimes it also destroys etcd's data shortly afterwards, when only some stores have a copy of the new state. That
// timing exposes the most bugs, because etcd is rebuilt from the stores' copies.
func (l *etcdLoss) noteWrite() {
	l.states = append(l.states, etcdState{slices.Clone(l.pd.records), slices.Clone(l.pd.registry)})
	odds := 0.2
	if slices.ContainsFunc(l.pd.records, shardRecord.sealing) {
		// Raise the odds during a recovery. Recoveries are rare and short, so few losses of etcd would hit one
		// otherwise.
		odds = 0.6
	}
	if w := l.pd.world; l.enabled && w.odds(odds) {
		w.after(w.between(0, 2*reportEvery), l.strike)
	}
}

// copyFor returns the backup of etcd's records that a driver sends to stores with its instructions. In the simulator
// it holds only a version number, and not the records.
func (l *etcdLoss) copyFor(d *driver) *pdpb.RecordsCopy {
	return &pdpb.RecordsCopy{Term: d.number, Version: uint64(len(l.states))}
}

func (l *etcdLoss) strike() {
	p, w := l.pd, l.pd.world
	if l.lost || p.settling || !l.checkerCanFollow() {
		return
	}
	if slices.ContainsFunc(w.nodes, func(n *node) bool { return n.away }) {
		return // a rebuild needs every store, or a command
	}
	w.tracef("the placement drivers lose their data")
	l.lost, l.lostVersion = true, uint64(len(l.states))
	for _, d := range p.drivers {
		d.dead = true
	}
	w.after(w.between(millisecond, 200*millisecond), l.rebuild)
}

// checkerCanFollow reports whether the checker could handle a loss of etcd now. It returns false if etcd holds a
// shard generation that no store has heard of yet. Rebuilding etcd from the stores would then undo that generation,
// which the checker does not support.
func (l *etcdLoss) checkerCanFollow() bool {
	var newest uint64
	for _, n := range l.pd.world.nodes {
		newest = max(newest, n.driverCopy.GetVersion())
	}
	if newest == 0 {
		return false
	}
	for i, r := range l.states[newest-1].records {
		if r.Generation != l.pd.records[i].Generation {
			return false
		}
	}
	return true
}

// rebuild restores the simulated etcd from what the running stores know. If they know too little and some store is
// down, it tries again later. If they know too little although all stores are up, it fails the run.
func (l *etcdLoss) rebuild() {
	w, in := l.pd.world, l.input()
	plan := rebuild.Make(in)
	switch {
	case len(in.Stores) > 0 && len(plan.Obstacles) == 0:
		if w.observer != nil {
			w.observer.rebuilt(l.states[rebuild.Newest(in.Offers).Copy.Version-1].records)
		}
		l.install(plan)
	case len(in.Offers) == len(w.nodes):
		w.fail("all stores run, and the placement drivers cannot be rebuilt: %q", plan.Obstacles)
	default:
		w.after(reportEvery, l.rebuild)
	}
}

func (l *etcdLoss) input() (in rebuild.Input) {
	for _, n := range l.pd.world.nodes {
		if n.up() {
			identity := n.identity()
			identity.Addr, identity.Ancestors = n.id.String(), n.local.Boot.Ancestors
			in.Offers = append(in.Offers, &rebuild.Offer{Identity: identity, Copy: n.driverCopy, Replicas: n.reports()})
		}
	}
	if newest := rebuild.Newest(in.Offers); newest != nil {
		state := l.states[newest.Copy.Version-1]
		for _, r := range state.registry {
			in.Stores = append(in.Stores, r.Store)
		}
		for _, r := range state.records {
			in.Shards = append(in.Shards, r.Shard)
		}
	}
	return in
}

// install writes the rebuilt records to the simulated etcd, and starts a new driver.
//
// If the rebuilt records predate a split, they lack the split's children. install leaves the children's old records
// in place, so that their shard IDs are not reused. A real rebuild avoids such reuse by skipping IDs.
func (l *etcdLoss) install(plan *rebuild.Plan) {
	p, w := l.pd, l.pd.world
	for i, s := range plan.Shards {
		if !proto.Equal(s, p.records[i].Shard) {
			w.tracef("the rebuild goes back to %v", s)
		}
		p.records[i] = shardRecord{s, p.records[i].revision + 1}
	}
	p.registry = nil
	for _, s := range plan.Stores {
		p.versions++
		p.registry = append(p.registry, registered{s, p.versions})
	}
	w.tracef("the placement drivers are rebuilt: %q", plan.Notes)
	p.terms, l.lost = plan.TermBase, false
	l.noteWrite()
	p.lead()
}
