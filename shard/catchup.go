package shard

import (
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/raftlog"
)

// CatchUps sends entries to the followers that have fallen behind the leader's log in memory.
type CatchUps struct {
	replica *Replica
	all     []*catchUp
}

// CatchUps returns the part of the replica that helps lagging followers catch up.
func (r *Replica) CatchUps() *CatchUps { return &r.catchUps }

// catchUp is a leader's record of a follower that has fallen behind the log in memory (R43). It lasts until the
// follower is close to the end of the log again.
//
// Raft reads its log synchronously, and a worker must not wait for a disk. So Raft never sees the spilled entries.
// Raft asks for a snapshot instead, and then sends the follower nothing but heartbeats. The replica answers that
// request in these steps:
//
//  1. It sends an empty append at index 0, which a follower answers with its commit index.
//  2. It asks the spill for the entries after the follower's match index. If there are none, it sends the snapshot
//     after all.
//  3. It sends those entries as one ordinary append, waits for the acknowledgement, and repeats step 2.
//  4. Raft sees these acknowledgements too, and takes over when the follower reaches the log in memory.
//
// This is safe because the entries are committed, and the leader of this term could have sent the same appends from a
// longer log. Followers of all releases understand these appends. If a response is overdue, the replica reports a
// failed snapshot, and Raft asks again once the follower responds.
type catchUp struct {
	// request is Raft's latest MsgSnap, which names the follower and the term.
	request raftpb.Message
	step    catchUpStep
	// waitTicks counts the ticks since the last append.
	waitTicks int
	// loaded holds the entries that were read from the spill, until the next Ready sends them.
	loaded raftlog.Slice
	// sentIndex is the index of the last entry in the last append. It is zero if that append was an empty probe.
	sentIndex uint64
	// uncountedBytes is the size of the last append that had entries, and uncountedIndex is the last index of that
	// append. The bytes are added to pace.receivedBytes once the follower acknowledges them, even if the
	// acknowledgement is late, as on a slow link.
	uncountedBytes int
	uncountedIndex uint64

	// goal is a recent last index of the leader's log. A follower that reaches this index has caught up.
	goal uint64
	// match is the follower's match index at the last tick. The field stalledTicks counts the ticks since that index
	// last advanced.
	match        uint64
	stalledTicks int
	ticks        int
	pace         pace
}

type catchUpStep int

const (
	stepNone    catchUpStep = iota // Raft or a snapshot feeds the follower
	stepSent                       // a probe or entries await their response
	stepReading                    // the store reads the spill
	stepLoaded                     // the next Ready sends the entries, or else a snapshot
)

// begin answers Raft's request for a snapshot.
func (u *CatchUps) begin(request raftpb.Message, out *Outbox) {
	r := u.replica
	c := u.of(request.To)
	if c == nil {
		c = &catchUp{goal: r.log.Last().Index}
		u.all = append(u.all, c)
	}
	c.request = request
	if !r.spill.holding || r.sending.inProgressTo(ident.PeerID(request.To)) {
		u.sendSnapshot(c, out)
		return
	}
	probe := raftlog.Slice{}
	u.sendEntries(c, probe, out)
}

func (u *CatchUps) of(follower uint64) *catchUp {
	for _, c := range u.all {
		if c.request.To == follower {
			return c
		}
	}
	return nil
}

func (u *CatchUps) sendSnapshot(c *catchUp, out *Outbox) {
	r := u.replica
	c.step = stepNone
	r.spill.abandoned = false // the follower will need the entries after the snapshot
	r.sending.begin(ident.PeerID(c.request.To), c.request.Snapshot.Metadata.Index)
	out.Snapshots = append(out.Snapshots, Message{Shard: r.shard, Generation: r.generation, Message: c.request})
}

func (u *CatchUps) sendEntries(c *catchUp, s raftlog.Slice, out *Outbox) {
	r := u.replica
	c.step = stepSent
	c.waitTicks = 0
	c.sentIndex = s.Last().Index
	if len(s.Entries) > 0 {
		c.uncountedBytes, c.uncountedIndex = s.Bytes(), c.sentIndex
	}
	m := raftpb.Message{
		Type: raftpb.MsgApp, From: c.request.From, To: c.request.To, Term: c.request.Term,
		Index: s.After.Index, LogTerm: s.After.Term, Entries: s.Entries, Commit: c.sentIndex,
	}
	r.replicated.send(&m)
	out.Sends = append(out.Sends, Message{Shard: r.shard, Generation: r.generation, Message: m})
}

// noteResponse handles a follower's message, which Raft has already seen. If the message acknowledges the last
// append, it starts reading further entries from the spill.
func (u *CatchUps) noteResponse(m *raftpb.Message) {
	c := u.of(m.From)
	if c == nil || c.step != stepSent || m.Type != raftpb.MsgAppResp || m.Reject || m.Term != c.request.Term {
		return
	}
	p, ok := u.progressOf(c)
	if !ok || p.Match < c.sentIndex {
		return
	}
	if p.Match >= c.uncountedIndex {
		c.pace.receivedBytes += c.uncountedBytes
		c.uncountedBytes = 0
	}
	c.step = stepNone
	if p.State == tracker.StateSnapshot {
		c.step = stepReading
		u.replica.spill.files.Read(ident.PeerID(m.From), p.Match)
	}
}

// progressOf returns Raft's progress of the follower. It reports false if the follower has left, or this replica
// no longer leads in the term of c.
func (u *CatchUps) progressOf(c *catchUp) (progress tracker.Progress, ok bool) {
	r := u.replica
	if s := r.node.BasicStatus(); s.RaftState != raft.StateLeader || s.Term != c.request.Term {
		return progress, false
	}
	r.node.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		if id == c.request.To {
			progress, ok = p, true
		}
	})
	return progress, ok
}

// SendSpilled receives the result of Spill.Read, for sending to the follower. If there are no entries, the
// follower gets a snapshot.
func (u *CatchUps) SendSpilled(to ident.PeerID, entries raftlog.Slice) {
	if c := u.of(uint64(to)); c != nil && c.step == stepReading {
		c.step = stepLoaded
		c.loaded = entries
	}
}

func (u *CatchUps) hasLoadedEntries() bool {
	return slices.ContainsFunc(u.all, func(c *catchUp) bool { return c.step == stepLoaded })
}

func (u *CatchUps) sendLoadedEntries(out *Outbox) {
	for _, c := range u.all {
		if c.step != stepLoaded {
			continue
		}
		switch p, ok := u.progressOf(c); {
		case !ok || p.State != tracker.StateSnapshot:
			c.step = stepNone
		case len(c.loaded.Entries) == 0:
			u.sendSnapshot(c, out)
		default:
			u.sendEntries(c, c.loaded, out)
		}
		c.loaded = raftlog.Slice{}
	}
}

// tick forgets the followers that have caught up, and advances the timers of the others.
func (u *CatchUps) tick() {
	r := u.replica
	u.all = slices.DeleteFunc(u.all, func(c *catchUp) bool {
		p, ok := u.progressOf(c)
		return !ok || c.isDone(&p)
	})
	for _, c := range u.all {
		u.noteProgress(c)
		c.ticks++
		if c.ticks%r.config.ElectionTicks == 0 {
			c.goal = r.log.Last().Index
		}
		c.pace.tick()
		c.waitTicks++
		if c.step == stepSent && c.waitTicks > r.config.ElectionTicks {
			c.step = stepNone
			r.node.ReportSnapshot(c.request.To, raft.SnapshotFailure)
		}
	}
}

func (c *catchUp) isDone(p *tracker.Progress) bool {
	return p.State == tracker.StateReplicate && p.Match >= c.goal
}

// noteProgress counts the entries in memory that the follower has received since the last tick.
func (u *CatchUps) noteProgress(c *catchUp) {
	p, _ := u.progressOf(c)
	c.stalledTicks++
	if p.Match > c.match {
		c.pace.receivedBytes += u.replica.log.All().From(c.match).UpTo(p.Match).Bytes()
		c.match = p.Match
		c.stalledTicks = 0
	}
}

// FeedsFollower reports whether a follower is receiving a snapshot or is catching up.
func (u *CatchUps) FeedsFollower() bool { return u.FeedsOtherThan(0) }

// FeedsOtherThan is like FeedsFollower, but ignores the given peer.
func (u *CatchUps) FeedsOtherThan(peer ident.PeerID) bool {
	receives := func(s outgoingSnapshot) bool { return s.to != peer }
	advances := func(c *catchUp) bool { return ident.PeerID(c.request.To) != peer && c.stalledTicks < paceWindowTicks }
	return slices.ContainsFunc(u.replica.sending, receives) || slices.ContainsFunc(u.all, advances)
}
