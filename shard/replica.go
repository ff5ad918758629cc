package shard

import (
	"fmt"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/raftlog"
)

// Replica is the Raft half of a shard's member on this store.
//
// It belongs to one worker: no method may be called by anyone else.
type Replica struct {
	shard      ident.ShardID
	generation uint32
	id         ident.PeerID

	log  *raftlog.Log
	node *raft.RawNode
	// leading is the term in which this replica leads, 0 while it does not.
	leading uint64
	leader  ident.PeerID
	// ruling is the newest term in which an entry of its own was committed.
	ruling uint64
	// announced is the newest term in which its name is on its way into the log.
	announced uint64

	// conf is the applied configuration.
	conf Configuration
	// changeHold counts the ticks until another change may be proposed,
	// fenceHold those until another fence may.
	changeHold, changeHoldTicks, fenceHold int
	// confInLog is the newest change that came into the log.
	confInLog uint64
	// removed: it has left its group. recut: what its log lost thereby must be
	// kept. retired: it does nothing more.
	removed, recut, retired bool
	config                  Config

	writes writes
	reads  reads
	lease  leasing
	votes  votes
	// replies are messages to step: what they promise is kept.
	replies   []raftpb.Message
	notices   notices
	departure departure
	reserve   reserve
	idle      int // ticks since there was anything to do

	sending   transfers
	receiving reception

	// applied trails the commit index. Invariant: it is the state that
	// machine has committed to the engine, so a view shows at least it.
	applied uint64
	// durable trails applied: what would survive the machine's power.
	durable uint64
}

// Bounds of one replica. What a follower catches up from comes in messages that
// hold its store up for milliseconds. At most maxReadyBytes of entries are on their
// way to the applier, so that one shard cannot keep it from the others.
const (
	maxMessageBytes  = 256 << 10
	maxInflight      = 256
	maxInflightBytes = 4 << 20
	maxReadyBytes    = 4 << 20
)

// NewReplica starts the replica of a log whose applied state stands at
// applied. First is the first number it may use for proposals and read
// rounds: it must be greater than any that earlier lives under this name
// used.
//
// A replica that resumes its name holds its votes for one election timeout and
// a tick: its former life may have promised a leader silence (P-13).
func NewReplica(id Identity, log *raftlog.Log, applied raftlog.Position, conf Configuration, first uint64, resumed bool, c Config) (*Replica, error) {
	c = c.withDefaults()
	r := &Replica{
		shard: id.Shard, generation: id.Generation, id: id.Peer,
		log: log, applied: applied.Index, removed: conf.Left(id.Peer),
		conf: conf, changeHoldTicks: c.ElectionTicks, config: c,
	}
	if r.removed {
		log.CutOwn(applied.Index)
	}
	if err := r.begin(); err != nil {
		return nil, err
	}
	r.writes = newWrites(first, c.RoundsInFlight, leaderClock{wall: c.Clock, elapsed: c.Elapsed, latest: c.Latest})
	r.reads = newReads(first, c.ElectionTicks)
	r.lease = newLeasing(c.Lease, c.ElectionTicks)
	r.votes = votes{recorded: log.HardState(), silence: c.ElectionTicks}
	_, unapplied := log.Tail(applied)
	r.noteChanges(unapplied)
	if resumed {
		r.votes.held = c.ElectionTicks + 1
	}
	return r, nil
}

// begin sets raft up over the log.
func (r *Replica) begin() error {
	node, err := raft.NewRawNode(&raft.Config{
		ID:            uint64(r.id),
		ElectionTick:  r.config.ElectionTicks,
		HeartbeatTick: r.config.HeartbeatTicks,
		Storage:       r.log,
		Applied:       r.applied,

		// What every replica must hold to, whatever a cluster sets (R38).
		AsyncStorageWrites:        true,
		CheckQuorum:               true,
		PreVote:                   true,
		DisableProposalForwarding: true,
		StepDownOnRemoval:         true,
		ReadOnlyOption:            raft.ReadOnlySafe,

		MaxSizePerMsg:            maxMessageBytes,
		MaxCommittedSizePerReady: maxReadyBytes,
		MaxInflightMsgs:          maxInflight,
		MaxInflightBytes:         maxInflightBytes,
		Logger:                   r.config.Log,
	})
	if err != nil {
		return fmt.Errorf("start replica %v of shard %v: %w", r.id, r.shard, err)
	}
	r.node = node
	return nil
}

// Identity is what tells a replica from all others.
type Identity struct {
	Shard      ident.ShardID
	Generation uint32
	Peer       ident.PeerID
}

// Tick advances the logical clock.
func (r *Replica) Tick() {
	if r.retired {
		return
	}
	r.idle++
	r.votes.tick()
	r.reads.tick()
	r.notices.tick()
	r.sending.tick()
	r.settle()
	r.departure.tick()
	r.reserve.tick(r.leader != 0)
	r.handOver()
	r.node.Tick()
}

// Campaign makes the replica stand for election now. It is for groups that
// were just formed and for tests; a running group elects by its ticks.
func (r *Replica) Campaign() { _ = r.node.Campaign() }

// Unreachable tells that messages to a peer are being lost.
func (r *Replica) Unreachable(peer ident.PeerID) { r.node.ReportUnreachable(uint64(peer)) }

// Step takes a message from a peer. It reports whether the message was meant
// for this replica: RawNode itself does not look (P-6). Of what a name says that
// has left the group, raft does not hear.
func (r *Replica) Step(generation uint32, m raftpb.Message) bool {
	if generation != r.generation || m.To != uint64(r.id) || !fromPeer(m.Type) {
		return false
	}
	if r.retired || r.conf.Left(ident.PeerID(m.From)) || r.refusesVote(&m) || r.tellsOfTerm(&m) ||
		m.Type == raftpb.MsgTimeoutNow && r.reserve.on {
		return true
	}
	r.overrated(&m)
	// What RawNode refuses is a message that came too late. It changes
	// nothing, and Raft sends again what still matters.
	_ = r.node.Step(m)
	r.heard(&m)
	r.stirredBy(m.Type)
	return true
}

// fromPeer reports whether a peer may send a message of the type. Proposals
// would bypass the leader's ids (P-15); a read forwarded by a replica that
// just stepped down would reuse its context (R12); a snapshot comes with its
// state, through Restore.
func fromPeer(t raftpb.MessageType) bool {
	switch t {
	case raftpb.MsgProp, raftpb.MsgReadIndex, raftpb.MsgReadIndexResp, raftpb.MsgTransferLeader, raftpb.MsgForgetLeader,
		raftpb.MsgSnap:
		return false
	}
	return !raft.IsLocalMsg(t)
}

// tellsOfTerm recognizes what a follower answers to a leader of an earlier
// term, with nothing in it but the new one. The same replica may lead by then,
// and raft would take the message for an answer that agrees up to index 0: it
// would go back there, below its log, and stay until the term ends.
func (r *Replica) tellsOfTerm(m *raftpb.Message) bool {
	return m.Type == raftpb.MsgAppResp && m.Index == 0 && !m.Reject &&
		r.log.Base().Index > 0 && m.Term == r.node.BasicStatus().Term
}

// Propose takes a write. It settles it as refused if this replica does not
// lead; otherwise it goes out with the next entry.
func (r *Replica) Propose(p *Proposal) {
	if r.leading == 0 || r.departure.handsOver() {
		p.fail(r.notLeader())
		return
	}
	r.idle = 0
	r.writes.queued = append(r.writes.queued, p)
}

// Read takes a read. All reads that wait when a round starts share it.
func (r *Replica) Read(q *Read) {
	if r.leading == 0 {
		q.fail(r.notLeader())
		return
	}
	r.idle = 0
	r.reads.queued = append(r.reads.queued, q)
}

// HasWork reports whether Ready would add anything.
func (r *Replica) HasWork() bool {
	if r.retired || r.receiving.switching() {
		return false
	}
	return r.recut || r.receiving.staged != nil || r.node.HasReady() || r.writes.wantEntry(r.leading) || r.wantRound() ||
		r.reads.ripe(r.applied) || len(r.replies) > 0 || r.notices.due || r.unannounced()
}

// Ready adds the work of this turn to out; none while the replica switches to
// another state, because all that raft says then depends on it.
func (r *Replica) Ready(out *Outbox) {
	if r.receiving.switching() {
		return
	}
	defer r.discard(out)
	if r.retired {
		return
	}
	if r.recut {
		r.recut = false
		out.Frames = append(out.Frames, r.log.Image())
	}
	out.Sends = r.notices.release(out.Sends)
	r.decide()
	r.stepReplies()
	r.announce()
	r.proposeEntry()
	r.readUnderLease(out)
	r.askRound()
	r.handOver()
	if !r.node.HasReady() {
		r.releaseReads(out)
		return
	}
	rd := r.node.Ready()
	for i := range rd.ReadStates {
		r.reads.confirm(&rd.ReadStates[i])
	}
	for i := range rd.Messages {
		m := &rd.Messages[i]
		switch m.To {
		case raft.LocalAppendThread:
			if m.Snapshot != nil {
				r.install(m, out)
			} else {
				r.append(m, out)
			}
		case raft.LocalApplyThread:
			out.Applies = r.bind(m, out.Applies)
		default:
			r.send(*m, out)
		}
	}
	if rd.SoftState != nil {
		r.follow(ident.PeerID(rd.SoftState.Lead))
	}
	r.checkTerm()
	r.releaseReads(out)
}

// append takes entries and hard state into the log. What raft wants to hear or
// say once they are kept waits for the frame, and for the vote's record.
func (r *Replica) append(m *raftpb.Message, out *Outbox) {
	hard := raftpb.HardState{Term: m.Term, Vote: m.Vote, Commit: m.Commit}
	r.noteChanges(m.Entries)
	if len(m.Entries) > 0 {
		r.idle = 0
	}
	if len(m.Entries) > 0 || !raft.IsEmptyHardState(hard) {
		out.Frames = append(out.Frames, r.log.Append(hard, m.Entries))
	}
	r.respond(hard, m.Responses, out)
}

// respond lets go of what waited for the frames in out, or keeps it until the
// vote in hard is recorded.
func (r *Replica) respond(hard raftpb.HardState, responses []raftpb.Message, out *Outbox) {
	if vote, ok := r.votes.cast(hard); ok {
		out.Votes = append(out.Votes, Vote{Replica: r, HardState: vote})
	}
	if len(responses) > 0 {
		out.Replies = append(out.Replies, Reply{Replica: r, node: r.node, messages: responses})
	}
}

// Kept takes back a reply of an earlier Outbox whose Frames count now.
func (r *Replica) Kept(reply Reply, out *Outbox) {
	if r.retired {
		return
	}
	for _, m := range reply.messages {
		switch {
		case reply.node != r.node && m.To == uint64(r.id):
			// It has begun anew since, without the entries that were kept. They may
			// have come again, and are not kept yet.
		case r.votes.waiting():
			r.votes.behind = append(r.votes.behind, m)
		default:
			r.deliver(m, out)
		}
	}
}

// deliver hands on a message whose promise is kept.
func (r *Replica) deliver(m raftpb.Message, out *Outbox) {
	if m.To == uint64(r.id) {
		r.replies = append(r.replies, m)
		return
	}
	r.send(m, out)
}

func (r *Replica) send(m raftpb.Message, out *Outbox) {
	message := Message{Shard: r.shard, Generation: r.generation, Message: m}
	if m.Type == raftpb.MsgSnap {
		r.sending.begin(ident.PeerID(m.To), m.Snapshot.Metadata.Index)
		out.Snapshots = append(out.Snapshots, message)
		return
	}
	if m.Type == raftpb.MsgPreVote && r.holdsBack() {
		return
	}
	if m.Type == raftpb.MsgTimeoutNow {
		r.lease.end() // its receiver may be elected at once (R16)
	}
	if r.notices.hold(message) {
		return
	}
	out.Sends = append(out.Sends, message)
}

// stepReplies steps what the replica owes itself.
func (r *Replica) stepReplies() {
	for i := range r.replies {
		_ = r.node.Step(r.replies[i])
	}
	clear(r.replies)
	r.replies = r.replies[:0]
}

// VoteRecorded tells that the vote of an earlier Outbox outlives the machine.
func (r *Replica) VoteRecorded(v raftpb.HardState, out *Outbox) {
	if r.retired {
		return
	}
	for _, m := range r.votes.release(v) {
		r.deliver(m, out)
	}
}

// Applied tells that a run has been committed to the engine.
func (r *Replica) Applied(run *Apply, at raftlog.Position) {
	r.applied = at.Index
	r.writes.clock.learn(run.time)
	if n := len(run.changes); n > 0 {
		r.reconfigure(run.changes)
		r.log.Applied(at, &run.changes[n-1].conf.ConfState)
	} else {
		r.log.Applied(at, nil)
	}
	if r.conf.Left(r.id) {
		r.leave(run)
		return
	}
	// Raft hears of it now: the log may forget these entries before the next Ready,
	// and who stands for election looks through all that is not applied.
	for _, m := range run.reply {
		m.Entries = run.Entries // of what raft has handed out, so much is applied
		_ = r.node.Step(m)
	}
}
