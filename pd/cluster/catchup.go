package cluster

import (
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// catchUp tracks the progress of a replica that is far behind, for display in cluster health. Far behind means that
// the leader no longer has the missing entries in memory. Tracking ends when the replica catches up or leaves the
// group, but not when the leader changes.
type catchUp struct {
	peer  ident.PeerID
	since time.Time
	// snapshots counts the snapshot transfers to this member that have begun. sentBytes and totalBytes describe the
	// current transfer, and totalBytes is an estimate.
	snapshots             int
	sentBytes, totalBytes uint64
	// slowsWrites says that the leader throttles writes to the shard, so that this member can catch up.
	slowsWrites bool

	// left is how much the replica still has to receive: bytes during a snapshot transfer, and otherwise log entries.
	// To measure the rate of progress, leftAtStart holds an earlier value of "left", sampled at the time "started".
	left, leftAtStart uint64
	started           time.Time
}

func (sh *shard) observeCatchUps(r *pdpb.ReplicaReport, now time.Time) {
	var current []*catchUp
	for _, f := range r.Followers {
		i := slices.IndexFunc(sh.catchUps, func(c *catchUp) bool { return c.peer == ident.PeerID(f.Peer) })
		behind := slices.Contains(r.NeedsSnapshot, f.Peer)
		switch {
		// Keep tracking a member that is still behind, or whose progress a new leader does not know yet (Match is
		// zero).
		case i >= 0 && (behind || f.Match == 0):
			current = append(current, sh.catchUps[i])
		case behind:
			current = append(current, &catchUp{peer: ident.PeerID(f.Peer), since: now})
		default:
			continue
		}
		current[len(current)-1].observe(r, f, now)
	}
	sh.catchUps = current
}

func (c *catchUp) observe(r *pdpb.ReplicaReport, f *pdpb.FollowerProgress, now time.Time) {
	sentBefore := c.sentBytes
	c.sentBytes, c.totalBytes = 0, 0
	c.left = r.Commit - min(f.Match, r.Commit)
	c.slowsWrites = f.SlowsWrites
	for _, s := range r.Sending {
		if s.Peer == f.Peer && s.Bytes > 0 {
			c.sentBytes, c.totalBytes = s.Bytes, max(s.TotalBytes, s.Bytes)
			c.left = c.totalBytes - c.sentBytes
		}
	}
	snapshotEnded := c.sentBytes < sentBefore
	snapshotBegan := c.sentBytes > 0 && (sentBefore == 0 || snapshotEnded)
	if snapshotBegan {
		c.snapshots++
	}
	if snapshotBegan || snapshotEnded || c.left >= c.leftAtStart {
		c.leftAtStart, c.started = c.left, now
	}
}

// timeLeft estimates the remaining time from the progress so far. It returns zero if there was no progress.
func (c *catchUp) timeLeft(now time.Time) time.Duration {
	if c.left >= c.leftAtStart {
		return 0
	}
	return time.Duration(float64(now.Sub(c.started)) * float64(c.left) / float64(c.leftAtStart-c.left))
}

// noteLaggingVoters marks a store as lagging if the leader's report r says that the store's voter needs a snapshot.
// No leadership is transferred to a lagging store.
//
// Learners are ignored, because every new learner needs a snapshot. Otherwise a store would count as lagging whenever
// replicas were moving to it.
func (v *View) noteLaggingVoters(r *pdpb.ReplicaReport, now time.Time) {
	for _, p := range r.Peers {
		if p.Role != metapb.PeerRole_PEER_ROLE_VOTER || !slices.Contains(r.NeedsSnapshot, p.Id) {
			continue
		}
		if s := v.stores[ident.StoreID(p.Store)]; s != nil {
			s.laggedAt = now
		}
	}
}

// noteMissedEntries marks a store as lagging if its voter is far behind the shard's leader. The voter's progress
// comes from the leader's report r. It is compared with the commit index in the leader's previous report, "was".
//
// A store that is down is marked too, so that it gets no leadership right after it returns (R84).
func (v *View) noteMissedEntries(was, r *pdpb.ReplicaReport, now time.Time) {
	for _, f := range r.Followers {
		s := v.stores[ident.PeerID(f.Peer).Store()]
		votes := func(p *metapb.Peer) bool { return p.Id == f.Peer && p.Role == metapb.PeerRole_PEER_ROLE_VOTER }
		if s == nil || !slices.ContainsFunc(r.Peers, votes) {
			continue
		}
		// A new leader does not know its followers' progress yet, so f.Match may be too low. Use the applied index
		// from the follower's own report if that is higher.
		applied := s.replicas[ident.ShardID(r.Shard)].GetApplied()
		if max(f.Match, applied)+maxMissedEntries < was.GetCommit() {
			s.laggedAt = now
		}
	}
}

// noteApplyBacklog marks the store as lagging if one of its replicas applies entries too slowly. Each replica should
// have reached the commit index that it reported last time. Call this method before the new report is stored in
// s.replicas.
func (s *store) noteApplyBacklog(report *pdpb.StoreReport, now time.Time) {
	if now.Sub(s.lastReport) < maxApplyDelay {
		return
	}
	for _, r := range report.Replicas {
		if r.Applied < s.replicas[ident.ShardID(r.Shard)].GetCommit() {
			s.laggedAt = now
		}
	}
}

func (s *store) catchingUp(now time.Time) bool { return now.Sub(s.laggedAt) < catchUpSettles }
