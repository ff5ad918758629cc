package shard

import (
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/raftlog"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// CatchUps helps lagging followers catch up if they need entries that the leader no longer has in memory.
type CatchUps struct {
	replica *Replica
	all     []*catchUp
}

// CatchUps returns the part of the replica that helps lagging followers catch up.
func (r *Replica) CatchUps() *CatchUps { return &r.catchUps }

// catchUp is a leader's record of a follower that needs entries which are no longer in memory (R43). It lasts until
// the follower is close to the end of the log again.
//
// The Raft library cannot read the spill, because it reads synchronously and a worker must not wait for a disk. So
// the library asks for a snapshot, and meanwhile sends the follower only heartbeats. The leader tries to send spilled
// entries instead of that snapshot:
//
//  1. It finds the follower's position with an empty append at index 0. The follower answers with its commit index.
//  2. It reads the follower's next entries from the spill. If the spill lacks them, it sends the snapshot after all.
//  3. It sends the entries as one ordinary append, waits for the acknowledgement, and repeats step 2.
//  4. The library sees the acknowledgements too, and takes over when the follower reaches the log in memory.
//
// This is safe because the entries are committed, and a leader with more memory would have sent the same appends. It
// works with followers of all releases. If a response is overdue, the leader tells the library that the snapshot has
// failed. The library asks again once the follower responds.
type catchUp struct {
	// request is Raft's latest MsgSnap, which names the follower and the term.
	request raftmsg.Message
	step    catchUpStep
	// waitTicks counts the ticks since the last append message was sent to the follower.
	waitTicks int
	// loaded holds the entries that were read from the spill, until the next Ready sends them.
	loaded raftlog.Slice
	// sentIndex is the index of the last entry in the last append. It is zero if that append was an empty probe.
	sentIndex uint64
	// These fields help to measure the follower's speed. They describe the append that awaits acknowledgement:
	// uncountedBytes is its size, and uncountedIndex is its last index. When the follower acknowledges that index,
	// the size is added to pace.receivedBytes.
	uncountedBytes int
	uncountedIndex uint64

	// goal is the index that the follower must reach to count as caught up. Once per election timeout, it is reset to
	// the leader's last index. So the follower reaches it only by lagging less than one election timeout.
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
	stepNone catchUpStep = iota // idle: Raft itself is sending the entries, or a snapshot is being sent
	stepSent                    // an append, possibly empty, was sent and awaits the follower's response
	// In stepReading, the leader is waiting for the store to read the follower's next entries from the spill.
	stepReading
	stepLoaded // the next Ready sends the entries read from the spill, or a snapshot if there were none
)

// begin is called when Raft wants to send a follower a snapshot. It tries to send entries from the spill instead, and
// starts with an empty append to learn how far the follower's log goes. It falls back to the snapshot if the spill
// holds nothing, or if a snapshot is already on its way to the follower.
func (u *CatchUps) begin(request raftmsg.Message, out *Outbox) {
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
	// The leader may have stopped spilling entries to disk, because this follower needed a snapshot anyway. Resume
	// spilling now: the follower will need the entries that come after the snapshot.
	r.spill.abandoned = false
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
	m := raftmsg.Message{
		Type: raftpb.MsgApp, From: c.request.From, To: c.request.To, Term: c.request.Term,
		Index: s.After.Index, LogTerm: s.After.Term, Entries: s.Entries, Commit: c.sentIndex,
	}
	r.replicated.send(&m)
	out.Sends = append(out.Sends, Message{Shard: r.shard, Generation: r.generation, Message: m})
}

// noteResponse handles a follower's message after Raft has processed it. If the message acknowledges the last append,
// noteResponse starts reading further entries from the spill.
func (u *CatchUps) noteResponse(m *raftmsg.Message) {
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

// progressOf returns Raft's Progress for the follower that is catching up. It returns false if the follower has left
// the shard, or if this replica has lost its leadership since c.request was made.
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

// SendSpilled takes the entries that Spill.Read has loaded for a lagging follower. They are sent with the replica's
// next batch of Raft messages. If "entries" is empty, the follower gets a snapshot instead.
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

// noteProgress runs at each tick, and measures how fast the follower is catching up. It adds the size of newly
// acknowledged entries to c.pace.receivedBytes. It covers only the in-memory log, because entries from the spill are
// counted separately.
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

// FeedsOtherThan reports whether any follower other than the given peer is receiving a snapshot or making progress in
// catching up.
func (u *CatchUps) FeedsOtherThan(peer ident.PeerID) bool {
	receives := func(s outgoingSnapshot) bool { return s.to != peer }
	advances := func(c *catchUp) bool { return ident.PeerID(c.request.To) != peer && c.stalledTicks < paceWindowTicks }
	return slices.ContainsFunc(u.replica.sending, receives) || slices.ContainsFunc(u.all, advances)
}
