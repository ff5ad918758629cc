package schedule

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/operation"
	"github.com/miruvor/miruvor/pd/placement"
)

// LocalityScheduler is the name of the scheduler that moves each shard's leader nearer to the routers that use the
// shard.
const LocalityScheduler = "locality"

// localityPlanner plans the transfers that bring leaders nearer to the routers that use their shards. It lasts for
// one run of the schedulers. See Locality for the rules.
type localityPlanner struct {
	*pass
	// fillTo is the most request units per second that a store may reach by receiving leaders. The value is computed once
	// per run, because moving leaders does not affect it.
	fillTo float64
}

// planLocality moves each shard's leadership to a voter that is nearer to the routers that use the shard. It handles
// the busiest shards first.
func planLocality(ps *pass) {
	if ps.Origins.Unknown != "" {
		return
	}
	p := localityPlanner{ps, ps.fillLimit()}
	for _, i := range p.misplaced() {
		if ps.full(false) {
			return
		}
		p.follow(i)
	}
}

// misplaced lists the shards whose leader could move nearer to the routers that use the shard. The busiest shards
// come first. Shards that cannot be changed now are left out.
func (p localityPlanner) misplaced() (shards []int) {
	for i := range p.Shards {
		if slices.ContainsFunc(p.locality.shards[p.Shards[i].ID].voters, voterAffinity.nearer) && p.movable(i) {
			shards = append(shards, i)
		}
	}
	slices.SortStableFunc(shards, func(a, b int) int { return cmp.Compare(p.Shards[b].Heat, p.Shards[a].Heat) })
	return shards
}

// follow plans to move the leader of shard i nearer to the routers that use the shard. It picks the nearest voter
// whose store can handle the shard's traffic.
func (p localityPlanner) follow(i int) {
	for _, h := range p.options(i) {
		if p.try(h) {
			return
		}
	}
}

// options lists the transfers that would bring the leader of shard i nearer to the routers that use the shard. A
// voter qualifies only once it has been nearer for long enough (see affinity.dueAt). The nearest voters come first.
// In a tie, the less busy store comes first.
func (p localityPlanner) options(i int) (options []handover) {
	sh := &p.Shards[i]
	a := p.locality.shards[sh.ID]
	if a.leader != sh.Leader.Store() || p.busy[i] {
		return nil
	}
	for _, v := range a.voters {
		switch wait := a.dueAt(v).Sub(p.At); {
		case !v.nearer():
		case v.unreachable:
			p.say("store %v is nearer, but a router that uses the shard cannot reach it", v.store)
		case !p.AdmitsLeader(&placement.Question{Shard: sh}, p.Place(v.store)):
			p.say("store %v is nearer, but cannot lead now", v.store)
			p.show(func() []placement.Verdict { return p.LeaderVerdicts(&placement.Question{Shard: sh}) })
		case wait > localityWait:
			p.say("store %v is nearer, but the leader has followed its traffic %s lately, and stays for another %v",
				v.store, plural.Of(a.moves, "time"), wait.Round(time.Second))
		case wait > 0:
			p.say("store %v is nearer, and can take the leader if that lasts for another %v", v.store, wait.Round(time.Second))
		default:
			options = append(options, handover{i, p.Place(a.leader), p.Place(v.store)})
		}
	}
	nearness := func(h handover) placement.Nearness { return a.voter(p.Stores[h.to].ID).nearness }
	slices.SortStableFunc(options, func(x, y handover) int {
		return cmp.Or(cmp.Compare(nearness(y), nearness(x)), cmp.Compare(p.Accounts[x.to].Heat, p.Accounts[y.to].Heat))
	})
	return options
}

// The method "try" plans the transfer h. If the target store is too busy, it first plans to move other leaders away. It
// returns false if that cannot make enough room. Transfers beyond the limit on concurrency are left to the scheduler's
// next run.
func (p localityPlanner) try(h handover) bool {
	sh, to := &p.Shards[h.shard], p.Stores[h.to].ID
	displaced, ok := p.displace(h)
	if !ok {
		return p.say("store %v is nearer, but balance comes first: it would lead %.0f request units/s, and takes leaders up to %.0f",
			to, p.Accounts[h.to].Heat+sh.Heat, p.fillTo)
	}
	for _, d := range displaced {
		if !p.transfer(d, fmt.Sprintf("shard %v makes way on store %v for shard %v, whose traffic is near", p.Shards[d.shard].ID, to, sh.ID)) {
			return true
		}
	}
	p.transfer(h, p.describe(p.locality.shards[sh.ID].voter(to).origin, &p.Stores[h.to]))
	return true
}

// transfer plans one leader transfer. It checks the target store again, because transfers that were planned in the
// meantime may have used up that store's limit on concurrent transfers.
func (p localityPlanner) transfer(h handover, why string) bool {
	sh := &p.Shards[h.shard]
	return p.AdmitsLeader(&placement.Question{Shard: sh}, h.to) &&
		p.add(h.shard, operation.Of(sh).LedBy(p.Stores[h.to].ID), false, "%s", why)
}

func (p localityPlanner) describe(o origin, around *cluster.StoreInfo) string {
	return fmt.Sprintf("%.0f %% of its requests come through %s", 100*o.share, o.nearness.Describe(around, p.locality.labels))
}
