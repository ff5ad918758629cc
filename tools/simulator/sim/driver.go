package sim

import (
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/proto/metapb"
)

// driver is one life of the placement driver that believes it leads.
type driver struct {
	pd     *pd
	number uint64
	view   *cluster.View
	known  []promise // shard i+1 as last read or written
	dead   bool
	rounds int
	// deaf: it hears no store. Idle: it plans nothing more, and so does not notice
	// that it leads no more.
	deaf, idle bool

	heard map[ident.StoreID]bool // in this term
	moves map[ident.ShardID]*move
}

// readEvery is how many rounds the driver that leads goes by what it read. The
// product's never has to read again, because its predecessor writes no more once
// it leads. Here the predecessor may, and all is well as long as revisions are
// compared.
const readEvery = 20

// read takes in all that is promised.
func (d *driver) read() {
	for _, r := range d.pd.registry {
		d.view.PromiseStore(proto.CloneOf(r.Store), r.version)
	}
	d.view.SetLevel(d.pd.world.releases.level)
	d.known = d.known[:0]
	for _, s := range d.pd.promised {
		d.know(s)
	}
}

// know takes in a record.
func (d *driver) know(s promise) {
	i := int(s.Id) - 1
	d.known = append(d.known[:i], append([]promise{s}, d.known[min(i+1, len(d.known)):]...)...)
	d.view.PromiseShard(proto.CloneOf(s.Shard), d.pd.world.wallTime())
}

func (d *driver) leads() bool { return d == d.pd.newest() && !d.dead }

// round decides by what the stores have told.
func (d *driver) round() {
	if d.dead {
		return
	}
	if d.rounds++; d.rounds%readEvery == 0 && d.leads() {
		d.read()
	}
	d.raiseLevel()
	d.decide()
	if d.pd.moving && !d.idle {
		d.move()
	}
	d.pd.world.after(orderEvery, d.round)
}

// decide writes what follows from what it believes.
func (d *driver) decide() {
	for _, next := range d.due() {
		if !d.write(next) {
			return
		}
	}
}

func (d *driver) due() []*metapb.Shard {
	var due []*metapb.Shard
	now := d.pd.world.wallTime()
	for _, s := range d.view.Due(now) {
		next := proto.CloneOf(s)
		next.Formation = d.view.Formation(ident.ShardID(s.Id), now)
		next.Generation, next.Stores = next.Formation.Generation, nil
		for _, m := range next.Formation.Members {
			next.Stores = append(next.Stores, m.Store)
		}
		due = append(due, next)
	}
	switch w := d.pd.world; {
	case !d.pd.moving:
	case !w.perilous():
		return due // what moves must come back by itself
	case !d.pd.settling && w.odds(0.005):
		due = append(due, d.suspect(w.rng.IntN(w.shape.shards))...)
	}
	return append(due, d.view.Resolutions(d.pd.world.wallTime())...)
}

// suspect ends a generation for no reason. When that is done protects nothing
// but availability (R18).
func (d *driver) suspect(i int) []*metapb.Shard {
	if d.known[i].Generation == 0 || d.known[i].sealing() {
		return nil
	}
	next := proto.CloneOf(d.known[i].Shard)
	next.Seal = &metapb.Seal{State: metapb.SealState_SEAL_STATE_SEALING, Attempt: next.GetSeal().GetAttempt() + 1}
	return []*metapb.Shard{next}
}

// write puts a record in place of the one that the driver knows. It may die at
// that, before or after it took effect; or only not hear whether it did. It
// reports whether it knows what is promised now.
func (d *driver) write(next *metapb.Shard) bool {
	w, was := d.pd.world, d.known[next.Id-1]
	if w.perilous() && w.odds(0.03) {
		if w.odds(0.5) {
			d.pd.replace(next, was.revision)
		}
		w.say("placement driver %d dies at a write", d.number)
		d.dead = true
		w.after(w.between(millisecond, 200*millisecond), d.pd.succeed)
		return false
	}
	if !d.pd.replace(next, was.revision) || w.perilous() && w.odds(0.05) {
		d.read()
		return false
	}
	d.know(promise{next, was.revision + 1})
	return true
}

// succeed lets another driver lead if none does.
func (p *pd) succeed() {
	if p.newest().dead {
		p.lead()
	}
}

// failover lets another driver lead. The former one goes on for a while with
// what it believes, and perhaps hears no store any more.
func (p *pd) failover() {
	w, former := p.world, p.newest()
	p.lead()
	switch w.rng.IntN(4) {
	case 0:
		former.dead = true
		return
	case 1:
		former.deaf = true
	case 2:
		former.idle = true
	}
	w.after(w.between(50*millisecond, 2500*millisecond), func() { former.dead = true })
}
