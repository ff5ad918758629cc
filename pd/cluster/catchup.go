package cluster

import (
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// catchUp tracks, for cluster health, a member that needs entries which its leader no longer has in memory. The
// record survives changes of the leader, and ends when the member has caught up or left.
type catchUp struct {
	peer  ident.PeerID
	since time.Time
	// snapshots counts the transfers that have begun. The size of the running transfer, in totalBytes, is an
	// estimate.
	snapshots             int
	sentBytes, totalBytes uint64
	// slowsWrites says that the leader slows the shard's writers for this member.
	slowsWrites bool

	// left counts the remaining bytes of the running snapshot, or the missing entries if no snapshot runs. The rate
	// of progress is measured since the time in the field started. leftAtStart is the amount that was left at that
	// time.
	left, leftAtStart uint64
	started           time.Time
}

// observeCatchUps uses a report of the shard's leader to update the list of members that are catching up.
func (sh *shard) observeCatchUps(r *pdpb.ReplicaReport, now time.Time) {
	var current []*catchUp
	for _, f := range r.Followers {
		i := slices.IndexFunc(sh.catchUps, func(c *catchUp) bool { return c.peer == ident.PeerID(f.Peer) })
		behind := slices.Contains(r.NeedsSnapshot, f.Peer)
		switch {
		// Keep the record also if Match is zero, because a new leader does not know its followers' progress yet.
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

// noteLaggingVoters marks a store as lagging if, according to a leader's report, the store's voter needs a snapshot.
// A lagging store is given no leaders. Learners do not count, or a store would get no leaders for as long as replicas
// move to it.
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

// noteMissedEntries compares two consecutive reports of a leader. It marks a store as lagging if the store's voter
// still lacks many of the entries that were committed at the earlier report. A store that is down gets marked in this
// way, so it is given no leaders right after its return (R84).
func (v *View) noteMissedEntries(was, r *pdpb.ReplicaReport, now time.Time) {
	for _, f := range r.Followers {
		s := v.stores[ident.PeerID(f.Peer).Store()]
		votes := func(p *metapb.Peer) bool { return p.Id == f.Peer && p.Role == metapb.PeerRole_PEER_ROLE_VOTER }
		if s == nil || !slices.ContainsFunc(r.Peers, votes) {
			continue
		}
		// Also use the follower's own report, because a new leader does not know the progress of its followers yet.
		applied := s.replicas[ident.ShardID(r.Shard)].GetApplied()
		if max(f.Match, applied)+maxMissedEntries < was.GetCommit() {
			s.laggedAt = now
		}
	}
}

// noteApplyBacklog marks the store as lagging if a replica has not yet applied what it had committed at the previous
// report. It must be called before the new report is stored in s.replicas.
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
