package cluster

import (
	"maps"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// readiness is the one definition of a replica that can take over now: if another store stopped, it
// could vote, acknowledge writes, lead and serve without delay. A cluster is healthy only if all
// voters are ready, and a store may stop only if a majority of ready voters stays.
type readiness struct {
	view  *View
	links BrokenLinks
	now   time.Time
}

// obstacle says why a replica is not ready. It continues the words "store 3".
type obstacle string

// The obstacles, in the order in which they are checked.
const (
	noObstacle   obstacle = ""
	notReporting obstacle = "does not report"
	hungDisk     obstacle = "has a disk that hangs"
	cannotWrite  obstacle = "cannot write"
	notVoting    obstacle = "has no running voter"
	isSuspended  obstacle = "has suspended its replica"
	needsLog     obstacle = "has not caught up"
	cutOff       obstacle = "is cut off from the leader"
	appliesLate  obstacle = "has not applied what was committed seconds ago"
	slowDisk     obstacle = "has a slow disk"
	fullDisk     obstacle = "has an almost full disk"
)

func readinessAt(v *View, now time.Time) readiness { return readiness{v, v.brokenLinks(now), now} }

// obstacleOf judges a member of a shard. The store that stops, if any, need not be reachable.
func (c readiness) obstacleOf(sh *shard, p *metapb.Peer, stops ident.StoreID) obstacle {
	s := c.view.stores[ident.StoreID(p.Store)]
	if !c.view.present(s, c.now) || c.view.silence(s, c.now) > unresponsiveAfter {
		return notReporting
	}
	r, leader := s.replicas[sh.id()], sh.leaderView.leader.Store()
	switch {
	case s.stats.HasProblem(pdpb.ProblemDiskHung):
		return hungDisk
	case s.stats.HasProblem(pdpb.ProblemLogFull, pdpb.ProblemFailed, pdpb.ProblemWritesStalled, pdpb.ProblemDataMissing):
		return cannotWrite
	case p.Role != metapb.PeerRole_PEER_ROLE_VOTER || !c.view.runs(sh, p, c.now):
		return notVoting
	case r.Suspended != "":
		return isSuspended
	case r.Receiving != nil || c.lacksEntries(sh, p):
		return needsLog
	case leader != stops && c.links.Separate(leader, s.id()):
		return cutOff
	case sh.commits.isOverdue(r):
		return appliesLate
	case s.stats.HasProblem(pdpb.ProblemDiskSlow):
		return slowDisk
	case s.stats.GetDiskLow():
		return fullDisk
	}
	return noObstacle
}

// lacksEntries reports whether a follower needs a snapshot or much of the log, as its leader sees it.
// It votes, but a write that needs it waits until it has caught up.
func (c readiness) lacksEntries(sh *shard, p *metapb.Peer) bool {
	if !c.view.led(sh, c.now) {
		return false
	}
	r := c.view.stores[sh.leaderView.leader.Store()].replicas[sh.id()]
	lags := func(f *pdpb.FollowerProgress) bool { return f.Peer == p.Id && f.Match+caughtUpEntries < r.Commit }
	return slices.Contains(r.NeedsSnapshot, p.Id) || slices.ContainsFunc(r.Followers, lags)
}

// fullyReplicated reports whether the shard has a leader and the target number of voters, all ready.
func (c readiness) fullyReplicated(sh *shard, target int) bool {
	voters := votersAmong(sh.leaderView.peers)
	unready := func(p *metapb.Peer) bool { return c.obstacleOf(sh, p, 0) != noObstacle }
	return c.view.led(sh, c.now) && len(voters) >= target && !slices.ContainsFunc(voters, unready)
}

func votersAmong(peers []*metapb.Peer) []*metapb.Peer {
	return slices.DeleteFunc(slices.Clone(peers), func(p *metapb.Peer) bool { return p.Role != metapb.PeerRole_PEER_ROLE_VOTER })
}

// issues reports what no other issue shows: shards that have a leader but depend on a hung disk, and
// replicas that apply late.
func (c readiness) issues() []Issue {
	var all []Issue
	blocked, late := 0, map[ident.StoreID][]ident.ShardID{}
	for _, sh := range c.view.sortedShards() {
		if !c.view.led(sh, c.now) {
			continue
		}
		voters, counts := votersAmong(sh.leaderView.peers), map[obstacle]int{}
		for _, p := range voters {
			why, store := c.obstacleOf(sh, p, 0), ident.StoreID(p.Store)
			counts[why]++
			if why == appliesLate {
				late[store] = append(late[store], sh.id())
			}
		}
		failed := counts[hungDisk] + counts[notReporting] + counts[cannotWrite] + counts[notVoting] + counts[cutOff]
		if counts[hungDisk] > 0 && 2*failed >= len(voters) {
			blocked++
		}
	}
	if blocked > 0 {
		all = append(all, Issue{What: plural.Choose(blocked, "shard has", "shards have") + " no majority without a disk that hangs", Outage: true})
	}
	for _, id := range slices.Sorted(maps.Keys(late)) {
		all = append(all, issuef("store %v %s, in %s", id, appliesLate, replicasInWords(late[id])))
	}
	return all
}

// commitMarks remembers what a shard had committed a few seconds ago. A count of entries cannot tell
// whether a replica keeps up: they may be large, or few because the shard is stuck.
type commitMarks struct {
	generation uint32
	// recent was the commit index at markedAt, and due at least applyWithin before that.
	recent, due uint64
	markedAt    time.Time
}

// observe takes a report of the shard's leader.
func (m *commitMarks) observe(r *pdpb.ReplicaReport, now time.Time) {
	if generation := r.GetEpoch().GetGeneration(); generation != m.generation {
		*m = commitMarks{generation: generation}
	}
	if now.Sub(m.markedAt) >= applyWithin {
		m.due, m.recent = m.recent, r.Commit
		m.markedAt = now
	}
}

func (m *commitMarks) isOverdue(r *pdpb.ReplicaReport) bool {
	return r.GetEpoch().GetGeneration() == m.generation && r.Applied < m.due
}
