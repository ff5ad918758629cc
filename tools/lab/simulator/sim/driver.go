package sim

import (
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/proto/metapb"
)

// driver simulates a placement driver for one term of its leadership. Another driver may take over without this
// driver noticing.
type driver struct {
	pd     *pd
	number uint64
	view   *cluster.View
	known  []shardRecord // the records as last read or written; shard i+1 is at index i
	dead   bool
	rounds int
	// If "unreachable" is set, the driver gets no reports from the stores.
	//
	// If "idle" is set, the driver moves no replicas. It then never notices being deposed, because a simulated driver
	// learns that only when it tries to record a move in etcd.
	unreachable, idle bool
	// frozen stops the simulated driver from reading or writing etcd. The driver still sends instructions to the
	// stores.
	frozen bool

	verifier *cluster.Verifier

	heard map[ident.StoreID]bool // the stores that have reported in this term
	moves map[ident.ShardID]*move

	planner planner
}

// readEvery is the number of loop iterations after which the leading simulated driver reloads its records from etcd.
// Its copy can become outdated, because the simulator lets deposed drivers write to etcd too. A real driver needs no
// reload, because only the leader can write.
const readEvery = 20

func (d *driver) read() {
	for _, r := range d.pd.registry {
		d.view.ApplyStore(proto.CloneOf(r.Store), r.version)
	}
	d.view.SetLevel(d.pd.world.releases.level)
	d.view.Durability().Apply(d.pd.world.durability.plan)
	d.known = d.known[:0]
	for _, s := range d.pd.records {
		d.remember(s)
	}
}

func (d *driver) remember(s shardRecord) {
	i := int(s.Id) - 1
	d.known = append(d.known[:i], append([]shardRecord{s}, d.known[min(i+1, len(d.known)):]...)...)
	d.view.ApplyShard(proto.CloneOf(s.Shard), d.pd.world.wallTime())
}

func (d *driver) leads() bool { return d == d.pd.newest() && !d.dead }

// round runs one iteration of the simulated driver's loop. It acts on the stores' reports, and schedules the next
// iteration.
func (d *driver) round() {
	if d.dead || d.frozen {
		return
	}
	if d.rounds++; d.rounds%readEvery == 0 && d.leads() {
		d.read()
	}
	d.raiseLevel()
	d.writeDurability(d.view.Durability().Advance())
	d.pd.world.verification.step(d)
	d.decide()
	if d.pd.world.shape.splits && !d.dead {
		d.split()
	}
	switch {
	case !d.pd.moving || d.idle || d.dead:
	case d.pd.world.shape.schedulers:
		d.schedule()
	default:
		d.move()
	}
	d.pd.world.after(reportEvery, d.round)
}

// decide writes to etcd the changes to shard records that are due, such as the start of a new generation.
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
		next.Formation.Level = min(next.Formation.Level, uint32(d.pd.world.releases.ofNewShards))
		next.Generation, next.Stores = next.Formation.Generation, nil
		for _, m := range next.Formation.Members {
			next.Stores = append(next.Stores, m.Store)
		}
		due = append(due, next)
	}
	switch w := d.pd.world; {
	case w.shape.schedulers:
	case w.shape.splits:
		if w.quorumLoss() && !d.pd.settling && w.odds(0.01) {
			due = append(due, d.sealAtRandom(w.rng.IntN(len(d.known)))...)
		}
	case !d.pd.moving:
	case !w.quorumLoss():
		// If the run never loses a quorum, return before the driver can start or advance a recovery. In such a run,
		// replica moves must finish without the help of a recovery.
		return due
	case !d.pd.settling && w.odds(0.005):
		due = append(due, d.sealAtRandom(w.rng.IntN(w.shape.shards))...)
	}
	return append(due, d.view.Resolutions(d.pd.world.wallTime())...)
}

// sealAtRandom returns a shard record that starts sealing the current generation, although the shard may be healthy.
// That tests the rule that a seal is safe at any time, and costs only availability (R18).
func (d *driver) sealAtRandom(i int) []*metapb.Shard {
	if d.known[i].Generation == 0 || d.known[i].sealing() || !d.known[i].Serves() {
		return nil
	}
	next := d.view.Recovered(ident.ShardID(i+1), nil, d.pd.world.wallTime())
	// View.Recovered has marked the recovery as forced by an administrator, which would allow data loss. Remove that
	// mark, to get an ordinary recovery.
	next.Seal.Recovery = nil
	return []*metapb.Shard{next}
}

// write replaces a shard's record in etcd by compare-and-swap, and reports whether that is known to have succeeded.
// The simulated driver may crash before or after the write, or miss the response.
func (d *driver) write(next *metapb.Shard, children ...*metapb.Shard) bool {
	w, was := d.pd.world, d.known[next.Id-1]
	if w.quorumLoss() && w.odds(0.03) {
		if w.odds(0.5) {
			d.pd.replace(next, was.revision, children...)
		}
		w.tracef("placement driver %d dies at a write", d.number)
		d.dead = true
		w.after(w.between(millisecond, 200*millisecond), d.pd.ensureLeader)
		return false
	}
	if !d.pd.replace(next, was.revision, children...) || (w.quorumLoss() && w.odds(0.05)) {
		d.read()
		return false
	}
	d.remember(shardRecord{next, was.revision + 1})
	for _, c := range children {
		d.remember(d.pd.records[c.Id-1])
	}
	return true
}

// ensureLeader starts a new driver if the leader is dead.
func (p *pd) ensureLeader() {
	if p.newest().dead {
		p.lead()
	}
}

// failover starts a new driver. The old one may run on for a while with a stale view.
func (p *pd) failover() {
	w, former := p.world, p.newest()
	p.lead()
	switch w.rng.IntN(4) {
	case 0:
		former.dead = true
		return
	case 1:
		former.unreachable = true
	case 2:
		former.idle = true
	}
	w.after(w.between(50*millisecond, 2500*millisecond), func() { former.dead = true })
}
