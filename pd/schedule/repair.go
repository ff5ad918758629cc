package schedule

import (
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/operation"
	"github.com/miruvor/miruvor/pd/placement"
)

// planRepair plans the repair of shards. It starts with the shards that are closest to losing their majority.
func planRepair(ps *pass) {
	var bySpare [maxSpare][]int32
	isolation := ps.Labelled()
	for i := range ps.Shards {
		sh := &ps.Shards[i]
		if ps.healthy(sh) && (!isolation || !ps.sharesDomain(sh)) {
			continue
		}
		all, live := sh.Voters()
		spare := min(max(live-(all/2+1), 0), maxSpare-1)
		bySpare[spare] = append(bySpare[spare], int32(i))
	}
	for _, shards := range bySpare {
		if len(shards) == 0 || ps.full(true) {
			continue
		}
		// Start at a different shard each second. Otherwise shards that cannot be repaired could use up the search
		// budget in every run, and the others would never get a turn.
		first := uint64(ps.At.Unix()) % uint64(len(shards))
		shards = slices.Concat(shards[first:], shards[:first])
		ps.shareSnapshots(shards)
		for _, i := range shards {
			if ps.full(true) || !ps.probe() {
				return
			}
			if ps.idle(int(i)) && !ps.awaitsSender(int(i)) {
				ps.repair(int(i))
			}
		}
	}
}

// needsSnapshot reports whether a shard has lost a voter, and has no other member to make up for it.
func (ps *pass) needsSnapshot(sh *cluster.ShardInfo) bool {
	voters, _ := sh.Voters()
	return ps.worstLost(sh) != nil && voters == len(sh.Peers) && voters <= ps.Rules.Replicas
}

// awaitsSender reports whether shard i needs a snapshot from a store that may not begin another. That saves the search
// for a receiver.
func (ps *pass) awaitsSender(i int) bool {
	s, found := ps.sender[int32(i)]
	return found && ps.Accounts[s.at].Outgoing >= ps.Rules.StoreOutgoing
}

func explainRepair(ps *pass, sh *cluster.ShardInfo) {
	if ps.healthy(sh) && !ps.sharesDomain(sh) {
		ps.say("nothing to repair: %d of %d voters, all live and as far apart as their labels allow", len(sh.Peers), ps.Wanted())
		return
	}
	if i := ps.Index(sh.ID); ps.idle(i) {
		ps.repair(i)
	}
}

// healthy reports whether a shard has its target number of voters, no lost voter, and no learner. It does not check
// whether replicas share a failure domain.
func (ps *pass) healthy(sh *cluster.ShardInfo) bool {
	if len(sh.Peers) < ps.Wanted() || len(sh.Peers) > ps.Rules.Replicas {
		return false
	}
	for i := range sh.Peers {
		if p := &sh.Peers[i]; !p.Votes() || ps.lost(p) {
			return false
		}
	}
	return true
}

// lost reports whether a replica must be replaced: its store is gone, or the replica has been missing from a
// connected store for too long.
func (ps *pass) lost(p *cluster.PeerInfo) bool {
	if p.Live {
		return false
	}
	store := ps.Store(p.Store())
	return store == nil || store.Gone() || (store.Connected() && p.Away > ps.Rules.DeadAfter)
}

// repair plans the most needed repair of a shard, one defect at a time.
func (ps *pass) repair(i int) {
	sh := &ps.Shards[i]
	layout := operation.Of(sh)
	switch bad := ps.worstLost(sh); {
	case bad != nil && bad.Learns():
		ps.add(i, layout.Without(bad.Store()), true, "the learner on store %v is lost", bad.Store())
	case bad != nil && len(layout.Voters) > ps.Rules.Replicas:
		ps.add(i, layout.Without(bad.Store()), true, "store %v is lost, and more voters than %d are left", bad.Store(), ps.Rules.Replicas)
	case bad != nil:
		ps.replaceLost(i, layout, bad)
	case len(layout.Voters) < ps.Wanted():
		ps.grow(i, layout)
	case len(layout.Voters) > ps.Rules.Replicas:
		extra := ps.extra(sh)
		ps.add(i, ps.leaderAway(sh, layout.Without(extra), extra), true,
			"%d voters are more than %d", len(layout.Voters), ps.Rules.Replicas)
	case len(layout.Learners) > 0:
		ps.resolveLearner(i, layout)
	default:
		ps.spread(i, layout)
	}
}

// worstLost returns a lost replica of the shard, preferably a voter, or nil if no replica is lost.
func (ps *pass) worstLost(sh *cluster.ShardInfo) (worst *cluster.PeerInfo) {
	for i := range sh.Peers {
		if p := &sh.Peers[i]; ps.lost(p) && (worst == nil || p.Votes()) {
			worst = p
		}
	}
	return worst
}

func (ps *pass) replaceLost(i int, layout operation.Layout, lost *cluster.PeerInfo) {
	sh := &ps.Shards[i]
	q := &placement.Question{Shard: sh, Staying: otherVoters(sh, lost.Store(), nil), Urgent: true}
	on, ok := ps.newcomer(q)
	if !ok {
		ps.say("store %v is lost and no store can take its place", lost.Store())
		return
	}
	ps.add(i, layout.Without(lost.Store()).With(on), true, "the replica on store %v is lost", lost.Store())
}

// newcomer picks the store for a new voter. It prefers a store that already has a learner, for example from an
// operation that timed out. Otherwise it picks the best store for a new replica.
func (ps *pass) newcomer(q *placement.Question) (ident.StoreID, bool) {
	if learner := ps.learner(q); learner != 0 {
		return learner, true
	}
	return ps.host(q)
}

// host finds the best store for a new replica. The work counts against ps.probes.
func (ps *pass) host(q *placement.Question) (ident.StoreID, bool) {
	ps.probes -= len(ps.Stores) / hostProbes
	on, ok := ps.Host(q)
	ps.say("looks for a store")
	ps.show(func() []placement.Verdict { return ps.HostVerdicts(q) })
	return on, ok
}

// learner returns the store of a live learner that may be promoted to voter, or zero. It prefers a learner that has
// caught up.
func (ps *pass) learner(q *placement.Question) (found ident.StoreID) {
	for i := range q.Shard.Peers {
		p := &q.Shard.Peers[i]
		at := ps.Place(p.Store())
		if !p.Learns() || !p.Live || at < 0 || slices.Contains(q.Staying, p.Store()) {
			continue
		}
		if ps.mayStay(at, q) && (found == 0 || p.CaughtUp) {
			found = p.Store()
		}
	}
	return found
}

// mayStay reports whether the store at the given index is a suitable place for a voter, so that the learner on it can
// be promoted.
func (ps *pass) mayStay(at int, q *placement.Question) bool {
	store := &ps.Stores[at]
	return store.Connected() && !store.Draining && store.Weight > 0 && !ps.Accounts[at].Shunned && !ps.Clashes(at, q.Staying)
}

// grow adds the voters that a shard lacks. If there are too few stores to reach the target, it stops at an odd number
// of voters, because one more would not let the shard tolerate more failures.
func (ps *pass) grow(i int, layout operation.Layout) {
	sh := &ps.Shards[i]
	q := &placement.Question{Shard: sh, Staying: slices.Clone(layout.Voters), Urgent: true}
	next := layout
	for len(next.Voters) < ps.Wanted() {
		on, ok := ps.newcomer(q)
		if !ok {
			break
		}
		next = next.With(on)
		q.Staying = append(q.Staying, on)
	}
	if n := len(next.Voters); n < ps.Wanted() && n%2 == 0 && n > len(layout.Voters) {
		next = next.Without(q.Staying[len(q.Staying)-1])
	}
	if len(next.Voters) == len(layout.Voters) {
		ps.say("%d of %d voters, and no store can take another", len(layout.Voters), ps.Wanted())
		return
	}
	ps.add(i, next.LedBy(0), true, "%d of %d voters", len(layout.Voters), ps.Wanted())
}

// extra chooses which voter to remove from a shard that has too many, and returns its store. The order of preference
// is:
//   - a voter that is dead, or else damaged, or else behind
//   - the voter that shares the most failure domains with the others
//   - the voter on the most loaded store
func (ps *pass) extra(sh *cluster.ShardInfo) ident.StoreID {
	var worst *cluster.PeerInfo
	var worstProximity, worstLoad float64
	for i := range sh.Peers {
		p := &sh.Peers[i]
		if !p.Votes() || !sh.Weakest(p) {
			continue
		}
		at := ps.Place(p.Store())
		if at < 0 {
			return p.Store()
		}
		proximity, load := ps.Proximity(at, otherVoters(sh, p.Store(), nil)), ps.Load(at)
		if worst == nil || proximity > worstProximity || (proximity == worstProximity && load > worstLoad) {
			worst = p
			worstProximity = proximity
			worstLoad = load
		}
	}
	return worst.Store()
}

// leaderAway sets the leader in a planned layout that removes the replica on the store "leaver". If that replica
// leads now, another suitable voter is chosen. If not, the returned layout allows any leader.
func (ps *pass) leaderAway(sh *cluster.ShardInfo, to operation.Layout, leaver ident.StoreID) operation.Layout {
	if sh.Leader.Store() != leaver {
		return to.LedBy(0)
	}
	q := &placement.Question{Shard: sh, Urgent: true}
	transferee, _ := ps.Leader(q, otherVoters(sh, leaver, nil))
	return to.LedBy(transferee)
}

// resolveLearner promotes or removes a learner that an earlier operation has left behind. A learner that has caught
// up already has all the data. Such a learner takes the place of a voter, provided that this improves the placement.
func (ps *pass) resolveLearner(i int, layout operation.Layout) {
	sh := &ps.Shards[i]
	learner := layout.Learners[0]
	at, p := ps.Place(learner), sh.Peer(learner)
	if at >= 0 && p.Live && p.CaughtUp {
		for _, v := range layout.Voters {
			from := ps.Place(v)
			q := &placement.Question{Shard: sh, Staying: otherVoters(sh, v, nil), Urgent: true}
			if from < 0 || !ps.mayStay(at, q) || ps.Proximity(at, q.Staying) > ps.Proximity(from, q.Staying) {
				continue
			}
			if ps.Load(from) > ps.Load(at) {
				ps.add(i, ps.leaderAway(sh, layout.Without(v).With(learner), v), true,
					"a learner on store %v was left behind, and store %v carries more", learner, v)
				return
			}
		}
	}
	ps.add(i, layout.Without(learner), true, "a learner on store %v was left behind", learner)
}

// questionFor builds the placement.Question for choosing the store of a new replica. The new replica replaces "lost".
// If "lost" is nil, all current voters stay.
func questionFor(sh *cluster.ShardInfo, lost *cluster.PeerInfo) *placement.Question {
	q := &placement.Question{Shard: sh, Urgent: true}
	if lost != nil {
		q.Staying = otherVoters(sh, lost.Store(), nil)
	} else {
		q.Staying = otherVoters(sh, 0, nil)
	}
	return q
}
