package schedule

import (
	"cmp"
	"slices"

	"github.com/miruvor/miruvor/pd/placement"
)

// projection tries out leader transfers before they are planned. It tracks the request rate that each store would
// have after them.
type projection struct {
	localityPlanner
	gain map[int]float64
}

func (p projection) heat(at int) float64 { return p.Accounts[at].Heat + p.gain[at] }

// book simulates the leader transfer h. It subtracts the shard's traffic from the old leader's store, and adds it to
// the new leader's store. A sign of 1 applies the transfer, and -1 undoes it.
func (p projection) book(h handover, sign float64) {
	p.gain[h.from] -= sign * p.Shards[h.shard].Heat
	p.gain[h.to] += sign * p.Shards[h.shard].Heat
}

// hasHeadroom reports whether the target store of the leader transfer h can take the shard's traffic. If the store
// got too busy, the "hot" scheduler might undo the transfer. The caller must first call p.book, to add the shard's
// traffic to the store.
func (p projection) hasHeadroom(h handover) bool {
	shard, all := p.Shards[h.shard].Heat, p.heat(h.to)
	// Accept the store even above its traffic limit if almost all the traffic comes from this one shard. Any other
	// store would be about as busy with that leader.
	return all <= p.fillTo || all-shard <= negligibleShare*shard
}

// displace makes room for the leader transfer h if its target store would get too much traffic. It returns transfers
// that move other leaders off that store, the busiest first. It returns false if it cannot make enough room.
//
// The displaced leaders must stay at least as near to their routers. That rule is waived if h.shard has far more
// traffic than the whole target store.
func (p localityPlanner) displace(h handover) (displaced []handover, ok bool) {
	after := projection{p, map[int]float64{}}
	after.book(h, 1)
	if after.hasHeadroom(h) {
		return nil, true
	}
	_, led := p.shardsOf()
	others := slices.SortedStableFunc(slices.Values(led[h.to]), func(a, b int32) int { return cmp.Compare(p.Shards[b].Heat, p.Shards[a].Heat) })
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

// coolestTarget chooses where to move the leader of shard i, to make room on its store for an arriving leader. It
// returns the index of the least busy store that can take the traffic of shard i, or -1.
func (p projection) coolestTarget(i int, arriving handover) int {
	sh, best := &p.Shards[i], -1
	if !p.movable(i) || p.cold(sh) {
		return -1
	}
	outweighed := p.Shards[arriving.shard].Heat > outweighFactor*p.Accounts[arriving.to].Heat
	for j := range sh.Peers {
		store := sh.Peers[j].Store()
		d := handover{i, arriving.to, p.Place(store)}
		if d.to < 0 || !p.AdmitsLeader(&placement.Question{Shard: sh}, d.to) || (!outweighed && p.locality.Holds(sh, store, p.At)) {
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
