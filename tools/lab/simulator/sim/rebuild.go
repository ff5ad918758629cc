package sim

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/pd/rebuild"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// lossEvery says how often the placement drivers may lose their data: in one of this many seeds.
const lossEvery = 5

// etcdLoss destroys etcd at random instants, and rebuilds it with the real pd/rebuild (R51). A real store holds a
// copy of etcd's records. A simulated store holds only a version number, which selects a saved state of etcd.
type etcdLoss struct {
	pd      *pd
	enabled bool
	// lost is set from the loss of etcd until its rebuild. Instructions that are based on versions up to lostVersion
	// are not delivered, because their streams ended with the loss.
	lost        bool
	lostVersion uint64
	// states holds every saved state of etcd. Version i is at index i-1.
	states []etcdState
}

type etcdState struct {
	records  []shardRecord
	registry []registered
}

// enable allows losses of etcd until the run's faults end, if the seed is one of those chosen for such losses.
func (l *etcdLoss) enable() {
	if w := l.pd.world; w.seed%lossEvery == 1 && w.bank == nil && !l.enabled {
		l.enabled = true
		w.after(w.between(0, w.shape.faultDuration), l.strike)
	}
}

// noteWrite saves etcd's state as a new version, and sometimes schedules the loss of etcd right afterwards. A
// loss finds the most bugs while only some stores have received the version.
func (l *etcdLoss) noteWrite() {
	l.states = append(l.states, etcdState{slices.Clone(l.pd.records), slices.Clone(l.pd.registry)})
	odds := 0.2
	if slices.ContainsFunc(l.pd.records, shardRecord.sealing) {
		odds = 0.6 // recoveries are rare and short
	}
	if w := l.pd.world; l.enabled && w.odds(odds) {
		w.after(w.between(0, 2*reportEvery), l.strike)
	}
}

// copyFor returns the stand-in for the copy of etcd's records that a driver sends with its instructions.
func (l *etcdLoss) copyFor(d *driver) *pdpb.RecordsCopy {
	return &pdpb.RecordsCopy{Term: d.number, Version: uint64(len(l.states))}
}

func (l *etcdLoss) strike() {
	p, w := l.pd, l.pd.world
	if l.lost || p.settling || !l.checkerCanFollow() {
		return
	}
	w.tracef("the placement drivers lose their data")
	l.lost, l.lostVersion = true, uint64(len(l.states))
	for _, d := range p.drivers {
		d.dead = true
	}
	w.after(w.between(millisecond, 200*millisecond), l.rebuild)
}

// checkerCanFollow reports whether etcd may be lost now. It returns false while etcd records a generation that no
// store has heard of, because the checker has begun that generation's history and cannot undo it.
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

// rebuild plans a rebuild of etcd from the running stores, and retries until the plan reports no obstacle.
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

// install writes the plan's records to etcd, and starts a new driver. If the rebuild has lost a split, the records of
// its children stay as placeholders for the shard IDs that a real rebuild skips.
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
