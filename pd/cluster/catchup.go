package cluster

import (
	"fmt"
	"slices"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// catchUp follows a member that has fallen behind its leader's log in memory, for health. It
// outlasts changes of the leader, and ends when the member has caught up or left.
type catchUp struct {
	peer  ident.PeerID
	since time.Time
	// snapshots counts the transfers that have begun. The size of the running one is an estimate.
	snapshots             int
	sentBytes, totalBytes uint64
	// slowsWrites says that the leader slows the shard's writers for this member.
	slowsWrites bool

	// left is what remains: the bytes of a snapshot, or else entries. It was leftAtStart when
	// the member began with this snapshot or these entries, at started.
	left, leftAtStart uint64
	started           time.Time
}

// observeCatchUps takes a report of the shard's leader.
func (sh *shard) observeCatchUps(r *pdpb.ReplicaReport, now time.Time) {
	var current []*catchUp
	for _, f := range r.Followers {
		i := slices.IndexFunc(sh.catchUps, func(c *catchUp) bool { return c.peer == ident.PeerID(f.Peer) })
		behind := slices.Contains(r.NeedsSnapshot, f.Peer)
		switch {
		case i >= 0 && (behind || f.Match == 0): // a new leader does not know its followers yet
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

// timeLeft extrapolates the progress so far. It is zero if there was none.
func (c *catchUp) timeLeft(now time.Time) time.Duration {
	if c.left >= c.leftAtStart {
		return 0
	}
	return time.Duration(float64(now.Sub(c.started)) * float64(c.left) / float64(c.leftAtStart-c.left))
}

func (c *catchUp) describe(now time.Time) string {
	text := fmt.Sprintf("lacks %s entries", humanize.Comma(int64(c.left)))
	if c.sentBytes > 0 {
		text = fmt.Sprintf("has %s of a snapshot of about %s", humanize.IBytes(c.sentBytes), humanize.IBytes(c.totalBytes))
	}
	if left := c.timeLeft(now); left > 0 {
		text += ", with about " + inWords(max(left, time.Second)) + " left"
	}
	return text
}

// noteLaggingVoters takes a report of a leader. Learners do not count, or a store would get no
// leaders for as long as replicas move to it.
func noteLaggingVoters(stores map[ident.StoreID]*store, r *pdpb.ReplicaReport, now time.Time) {
	for _, p := range r.Peers {
		if p.Role != metapb.PeerRole_PEER_ROLE_VOTER || !slices.Contains(r.NeedsSnapshot, p.Id) {
			continue
		}
		if s := stores[ident.StoreID(p.Store)]; s != nil {
			s.laggedAt = now
		}
	}
}

// noteMissedEntries takes two consecutive reports of a leader, and finds the voters that still lack much of what the
// first had committed. A store that is away has such voters, so it gets no leaders right after its return (R84).
func noteMissedEntries(stores map[ident.StoreID]*store, was, r *pdpb.ReplicaReport, now time.Time) {
	for _, f := range r.Followers {
		s := stores[ident.PeerID(f.Peer).Store()]
		votes := func(p *metapb.Peer) bool { return p.Id == f.Peer && p.Role == metapb.PeerRole_PEER_ROLE_VOTER }
		if s == nil || !slices.ContainsFunc(r.Peers, votes) {
			continue
		}
		applied := s.replicas[ident.ShardID(r.Shard)].GetApplied() // a new leader does not know its followers yet
		if max(f.Match, applied)+maxMissedEntries < was.GetCommit() {
			s.laggedAt = now
		}
	}
}

// noteApplyBacklog compares a report with the store's previous one, which must still be in s.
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

// findCatchUps reports, for each connected store, the replicas that are catching up.
func (v *View) findCatchUps(now time.Time) []Issue {
	lagging := map[ident.StoreID][]laggingReplica{}
	for _, sh := range v.sortedShards() {
		for _, c := range sh.catchUps {
			if now.Sub(c.since) >= catchUpReportedAfter && v.led(sh, now) {
				lagging[c.peer.Store()] = append(lagging[c.peer.Store()], laggingReplica{sh.id(), c})
			}
		}
	}
	var all []Issue
	for _, s := range v.sortedStores() {
		if replicas := lagging[s.id()]; len(replicas) > 0 && v.connected(s, now) {
			all = append(all, catchUpIssues(s.id(), replicas, now)...)
		}
	}
	return all
}

type laggingReplica struct {
	shard ident.ShardID
	*catchUp
}

func catchUpIssues(store ident.StoreID, replicas []laggingReplica, now time.Time) []Issue {
	var repeated, slowed []ident.ShardID
	slowest := replicas[0]
	for _, r := range replicas {
		if r.timeLeft(now) > slowest.timeLeft(now) {
			slowest = r
		}
		if r.snapshots > 1 {
			repeated = append(repeated, r.shard)
		}
		if r.slowsWrites {
			slowed = append(slowed, r.shard)
		}
	}
	// The count of fully replicated shards decides whether this is unhealthy: a move is not.
	progress := issuef("store %v is catching up on %s: its replica of shard %v %s", store, plural.Of(len(replicas), "shard"), slowest.shard, slowest.describe(now))
	progress.Notice = true
	all := []Issue{progress}
	if len(repeated) > 0 {
		all = append(all, issuef("%s on store %v needed more than one snapshot without catching up", replicasInWords(repeated), store).
			do("the log of the shard's leader says why; check the free disk space of both stores, and the link between them"))
	}
	if len(slowed) > 0 {
		all = append(all, issuef("writes are slowed so that %s on store %v can catch up", replicasInWords(slowed), store).
			do("if this lasts, check that store's disk and network, or raise --snapshot-bytes-per-second on the others"))
	}
	return all
}
