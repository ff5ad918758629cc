package cluster

import (
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/fitness"
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// readiness decides which replicas are ready, that is, able to vote and acknowledge writes without delay (R72). A
// cluster is healthy only if all voters are ready. A store may stop only if, in each shard, the ready voters on other
// stores form a majority.
type readiness struct {
	view *View
	now  time.Time
}

const noObstacle fitness.Conditions = 0

func (v *View) readinessAt(now time.Time) readiness { return readiness{v, now} }

// brokenLink returns a broken link between two stores, if there is one.
func (c readiness) brokenLink(a, b ident.StoreID) (Link, bool) {
	return c.view.brokenLinksAmong([]ident.StoreID{a, b}, c.now).Between(a, b)
}

// obstacleOf returns why a member of a shard is not ready. "stops" is a store that is about to stop, or zero. A member
// that cannot reach the leader is normally not ready. That check is skipped if the leader is on the stopping store,
// because the leader is about to change.
func (c readiness) obstacleOf(sh *shard, p *metapb.Peer, stops ident.StoreID) fitness.Conditions {
	return c.conditionsOf(sh, p, stops).Obstacle(fitness.Count)
}

// conditionsOf returns all problems of a member, of which obstacleOf names the first.
func (c readiness) conditionsOf(sh *shard, p *metapb.Peer, stops ident.StoreID) fitness.Conditions {
	s := c.view.stores[ident.StoreID(p.Store)]
	if !c.view.present(s, c.now) || c.view.unresponsive(s, c.now) {
		return fitness.Unresponsive
	}
	r, leader := s.replicas[sh.id()], sh.leaderView.leader.Store()
	_, cutOff := c.brokenLink(leader, s.id())
	return s.conditions(c.now) |
		fitness.NotVoting.If(p.Role != metapb.PeerRole_PEER_ROLE_VOTER || !c.view.runs(sh, p, c.now)) |
		fitness.Suspended.If(r.GetSuspended() != "") |
		fitness.Lagging.If(r.GetReceiving() != nil || c.lacksEntries(sh, p)) |
		fitness.CutOff.If(leader != stops && cutOff) |
		fitness.AppliesLate.If(sh.commits.isOverdue(r))
}

// conditions returns the problems of the store as a whole, such as slowness. They affect all its replicas.
func (s *store) conditions(now time.Time) fitness.Conditions {
	return fitness.FromStats(s.stats) |
		fitness.Unsteady.If(s.storeHealth.unsteady(now)) |
		fitness.SlowerThanOthers.If(s.storeHealth.slow(now)) |
		fitness.Backlog.If(s.catchingUp(now))
}

func lags(f *pdpb.FollowerProgress, leader *pdpb.ReplicaReport) bool {
	return f.Match+caughtUpEntries < leader.Commit
}

// lacksEntries reports whether, according to its leader, a follower needs a snapshot or much of the log. Such a
// follower can vote, but a write that needs its acknowledgement must wait until it has caught up.
func (c readiness) lacksEntries(sh *shard, p *metapb.Peer) bool {
	if !c.view.led(sh, c.now) {
		return false
	}
	r := c.view.stores[sh.leaderView.leader.Store()].replicas[sh.id()]
	behind := func(f *pdpb.FollowerProgress) bool { return f.Peer == p.Id && lags(f, r) }
	return slices.Contains(r.NeedsSnapshot, p.Id) || slices.ContainsFunc(r.Followers, behind)
}

// fullyReplicated reports whether the shard has a leader and the target number of voters, all ready.
func (c readiness) fullyReplicated(sh *shard, target int) bool {
	voters := votersOf(sh.leaderView.peers)
	unready := func(p *metapb.Peer) bool { return c.obstacleOf(sh, p, 0) != noObstacle }
	return c.view.led(sh, c.now) && len(voters) >= target && !slices.ContainsFunc(voters, unready)
}

// commitMarks detects replicas that apply entries too slowly. It remembers the shard's commit index from a few
// seconds ago, which every replica should have applied by now.
//
// A limit on the number of unapplied entries would miss two cases. A few large entries can take long to apply. And a
// stuck shard commits little, so the number stays small.
type commitMarks struct {
	generation uint32
	// These are the last two samples of the commit index. "recent" is the newer one, and markedAt is when it was
	// taken. "due" is older than applyWithin, so every replica should have applied its log up to there.
	recent, due uint64
	markedAt    time.Time
}

// observe samples the commit index from a report of the shard's leader. Samples are at least applyWithin apart.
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
	return r.GetEpoch().GetGeneration() == m.generation && r.GetApplied() < m.due
}
