package schedule

import (
	"cmp"
	"slices"

	"github.com/miruvor/miruvor/pd/placement"
)

// projection is the traffic that each store would lead after some transfers that are not yet planned.
type projection struct {
	localityPlanner
	gain map[int]float64
}

func (p projection) heat(at int) float64 { return p.Accounts[at].Heat + p.gain[at] }

// book adds the effect of a leader transfer to the projected traffic. If the argument sign is -1, it takes that
// effect back.
func (p projection) book(h handover, sign float64) {
	p.gain[h.from] -= sign * p.Shards[h.shard].Heat()
	p.gain[h.to] += sign * p.Shards[h.shard].Heat()
}

// hasHeadroom reports whether the target of a transfer can take the shard's traffic, so that the hot scheduler would
// not move the leader again. The transfer must already be part of the projection.
func (p projection) hasHeadroom(h handover) bool {
	shard, all := p.Shards[h.shard].Heat(), p.heat(h.to)
	// A shard that has its store almost to itself may stay, however busy the shard is. On any other store it would
	// cause at least as much load.
	return all <= p.fillTo || all-shard <= negligibleShare*shard
}

// displace makes room for the traffic that the given transfer brings to its target store. It returns transfers that
// move enough other leaders off that store, the busiest first, or false if that is impossible. A leader that is near
// its own routers stays, unless the arriving shard has far more traffic than all of the store's leaders together.
func (p localityPlanner) displace(h handover) (displaced []handover, ok bool) {
	after := projection{p, map[int]float64{}}
	after.book(h, 1)
	if after.hasHeadroom(h) {
		return nil, true
	}
	_, led := p.shardsOf()
	others := slices.SortedStableFunc(slices.Values(led[h.to]), func(a, b int32) int { return cmp.Compare(p.Shards[b].Heat(), p.Shards[a].Heat()) })
	for _, i := range others {
		if !p.probe() {
			break
		}
		if to := after.coolestTarget(int(i), h); to >= 0 {
			d := handover{int(i), h.to, to}
			displaced = append(displaced, d)
			after.book(d, 1)
		}
		if after.hasHeadroom(h) {
			return displaced, true
		}
	}
	return nil, false
}

// coolestTarget returns the index of the least busy store that can take over the leadership and traffic of shard i,
// or -1.
func (p projection) coolestTarget(i int, arriving handover) int {
	sh, best := &p.Shards[i], -1
	if !p.movable(i) || p.cold(sh) {
		return -1
	}
	outweighed := p.Shards[arriving.shard].Heat() > outweighFactor*p.Accounts[arriving.to].Heat
	for j := range sh.Peers {
		store := sh.Peers[j].Store()
		d := handover{i, arriving.to, p.Place(store)}
		if d.to < 0 || !p.AdmitsLeader(&placement.Question{Shard: sh}, d.to) || !outweighed && p.locality.Holds(sh, store, p.At) {
			continue
		}
		p.book(d, 1)
		fits := p.hasHeadroom(d)
		p.book(d, -1)
		if fits && (best < 0 || p.heat(d.to) < p.heat(best)) {
			best = d.to
		}
	}
	return best
}
