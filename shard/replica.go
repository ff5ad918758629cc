package shard

import (
	"fmt"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/shard/fsm"
	"github.com/miruvor/miruvor/shard/raftlog"
	"github.com/miruvor/miruvor/shard/raftmsg"
)

// Replica runs Raft for one member of a shard; fsm.Machine applies the committed entries. A Replica belongs to one
// worker, and only that worker may call its methods.
//
// Replica wraps etcd-raft's RawNode. It adds batching, reads, leases, durable votes, safe membership changes,
// quiescing and the tracking of proposals. It does no I/O and never blocks, so that a store's thousands of replicas
// can share writes, syncs and packets. The worker drives it in turns:
//
//  1. Step, Tick, Propose and Read change the replica in memory.
//  2. Ready adds the resulting work to an Outbox, which all replicas of the worker share.
//  3. The worker writes the log records in Outbox.Frames, and only then sends the messages. It also arranges for
//     votes to be synced, committed entries to be applied, and confirmed reads to be served.
//  4. The worker reports finished work with Persisted, VoteRecorded, Applied and Installed, possibly in a later turn.
//     Work of each kind must be reported in the order in which it was issued.
//
// Invariants:
//
//   - Raft's responses wait until their entries are persisted, and any earlier vote is synced to disk (R4, R29). Even
//     the leader counts towards a quorum only after it has persisted the entry.
//   - The log is compacted only up to what is both applied and durable (R28). So a power failure leaves no gap
//     between state and log.
//   - A proposal completes once. It is refused only if it is certainly not in the log. If the leader steps down while
//     the proposal is in the log, the outcome is unknown.
//   - Queued and pending requests belong to leaderTerm. Stepping down fails them all, and ends the lease.
//   - The field "conf" is the configuration that fsm.Machine has applied. Raft uses the same configuration, except
//     during a snapshot install (R37).
type Replica struct {
	shard      ident.ShardID
	generation uint32
	id         ident.PeerID

	log  *raftlog.Log
	node raftNode
	// leaderTerm is the term in which this replica leads, 0 while it does not.
	leaderTerm uint64
	leader     ident.PeerID
	// committedInTerm is the newest term in which this replica has committed an entry as leader.
	committedInTerm uint64
	// A new leader proposes an entry that contains its replica ID, so that a recovery can tell who led last.
	// firstEntryTerm is the latest term in which this replica has proposed or queued such an entry.
	firstEntryTerm uint64

	// conf is the applied configuration.
	conf fsm.Configuration
	// After proposing a membership change, the leader waits changeHoldTicks before it proposes another. changeHold
	// counts down the ticks of that wait. fenceHold is a similar countdown between proposals of a fence.
	changeHold, changeHoldTicks, fenceHold int
	// confInLog is the index of the newest membership change that was appended to the log, and boundaryInLog that of
	// the newest boundary entry (L5).
	confInLog, boundaryInLog uint64
	// These flags track the end of a replica:
	//   - "removed": the replica has left its group.
	//   - "logTruncated": on leaving, the replica truncated its log in memory. The next Ready persists the log and
	//     clears this flag.
	//   - "retired": the replica ignores all input (see Retire).
	removed, logTruncated, retired bool
	config                         Config

	writes writes
	reads  reads
	lease  leasing
	votes  votes
	// replies holds the messages with which this replica tells its own Raft node that entries are persisted. The next
	// Ready delivers them.
	replies       []*raftpb.Message
	commitUpdates commitUpdates
	heartbeats    heartbeats
	readCounter   readCounter
	receivers     roundReceivers
	ends          logEnds
	replicated    replicated
	syncLag       SyncLag
	sparedAppend  sparedAppend
	leaderSyncs   leaderSyncs
	departure     departure
	fitness       Fitness
	suspicion     suspicion
	splitting     splitting
	idle          int // ticks since there was anything to do

	sending   outgoingSnapshots
	receiving incomingSnapshot
	spill     Spilling
	catchUps  CatchUps

	// applicable is the index of the last entry that is committed and persisted, and so was passed on to be
	// applied.
	applicable uint64
	// applied is the applied index, which trails the commit index. Invariant: the state machine has written all
	// entries up to this index to the engine, so every new read of the engine sees them.
	applied uint64
	// durable is the highest applied index that would survive a power failure. It trails Replica.applied.
	durable uint64
	clock   leaderClock
	warmth  warmth
}

// NewReplica starts a replica from a log and an applied position. Its proposals are numbered from "first". That value
// must exceed every number that this replica ID has used before.
//
// Set "resumed" if the replica has kept its ID over a restart. The replica then refuses to vote for an election
// timeout plus one tick. A leader's read lease from before the restart may still rely on this refusal (P-13).
func NewReplica(id Identity, log *raftlog.Log, applied raftlog.Position, conf fsm.Configuration, first uint64, resumed bool, c Config) (*Replica, error) {
	c = c.withDefaults()
	r := &Replica{
		shard: id.Shard, generation: id.Generation, id: id.Peer,
		log: log, applied: applied.Index, removed: conf.Left(id.Peer),
		conf: conf, changeHoldTicks: c.ElectionTicks, config: c,
	}
	if r.removed {
		log.CutOwn(applied.Index)
	}
	if err := r.startRaft(); err != nil {
		return nil, err
	}
	r.writes = writes{next: first, maxRounds: c.RoundsInFlight}
	r.noteVoters()
	r.spill = Spilling{replica: r}
	r.catchUps = CatchUps{replica: r}
	r.fitness = Fitness{replica: r}
	r.syncLag = SyncLag{replica: r, followers: map[uint64]followerSyncs{}}
	r.reads = newReads(c.ElectionTicks)
	r.lease = newLeasing(c.Lease, c.ElectionTicks)
	r.votes = votes{recorded: log.HardState(), silence: c.ElectionTicks}
	_, unapplied := log.Tail(applied)
	r.noteChanges(unapplied)
	if resumed {
		r.votes.held = c.ElectionTicks + 1
	}
	return r, nil
}

func (r *Replica) startRaft() error {
	node, err := raft.NewRawNode(&raft.Config{
		ID:            uint64(r.id),
		ElectionTick:  r.config.ElectionTicks,
		HeartbeatTick: r.config.HeartbeatTicks,
		Storage:       r.log,
		Applied:       r.applied,

		// Every replica must use the following options, so they are not configurable (R38).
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
	r.node = raftNode{node}
	return nil
}

// Identity uniquely identifies a replica.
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
	r.lease.tick()
	r.reads.tick()
	r.receivers.tick(r.reads.inFlight.number != 0)
	r.sending.tick()
	r.catchUps.tick()
	r.syncLag.tick()
	r.maybeLeaveJoint()
	r.departure.tick(r.config.ElectionTicks)
	r.fitness.tick()
	r.maybeTransfer()
	r.node.Tick()
	r.reviewFollowers()
	r.ends.tick(r.log.Last().Index)
	r.advanceSuspicion()
}

// Campaign starts an election now, with a pre-vote.
func (r *Replica) Campaign() { _ = r.node.Campaign() }

// Unreachable tells Raft that messages to a peer are being lost.
func (r *Replica) Unreachable(peer ident.PeerID) { r.node.ReportUnreachable(uint64(peer)) }

// Step handles a message from a peer. It reports whether the message was addressed to this
// replica, which RawNode does not check (P-6). Messages from removed replicas are dropped.
func (r *Replica) Step(generation uint32, m raftmsg.Message) bool {
	if generation != r.generation || m.To != uint64(r.id) || !fromPeer(m.Type) {
		return false
	}
	// If m acknowledges entries that were sent from the spill, read the next entries for that follower. The call is
	// deferred, so that Raft sees m first. It must run even if the check below drops m.
	defer r.catchUps.noteResponse(&m)
	if r.retired || r.conf.Left(ident.PeerID(m.From)) || r.refusesVote(&m) || r.isTermOnlyResponse(&m) ||
		(m.Type == raftpb.MsgTimeoutNow && r.fitness.declines()) || r.preempts(&m) {
		return true
	}
	r.clampCommit(&m)
	r.readCounter.dropUnsent(&m)
	r.node.stepPeer(&m)
	r.heard(&m)
	r.noteResponder(&m)
	r.wakeOn(m.Type)
	r.leaderSyncs.receive(&m)
	r.replicated.receive(&m)
	r.syncLag.receive(&m)
	r.fitness.receive(&m)
	return true
}

// fromPeer reports whether a replica accepts this type of message from its peers. The most important refusals are:
//   - MsgProp: a proposal would be applied twice if the network duplicated it (P-15). It would also lack a proposal
//     ID from the leader.
//   - MsgReadIndex: a former leader could forward its own request, and would then serve reads although it no longer
//     leads (R12).
//   - MsgSnap: a snapshot must arrive with its data, through Restore.
func fromPeer(t raftpb.MessageType) bool {
	switch t {
	case raftpb.MsgProp, raftpb.MsgReadIndex, raftpb.MsgReadIndexResp, raftpb.MsgTransferLeader, raftpb.MsgForgetLeader,
		raftpb.MsgSnap:
		return false
	}
	return !raft.IsLocalMsg(t)
}

// isTermOnlyResponse reports whether m is an empty MsgAppResp that must be dropped. A follower sends such a message
// to tell an outdated leader the new term.
//
// That leader may win the new term before the message arrives. Raft would then read the message as an acknowledgement
// of index 0, which is below the start of the log. Replication to the follower would be stuck for the rest of the
// term.
func (r *Replica) isTermOnlyResponse(m *raftmsg.Message) bool {
	return m.Type == raftpb.MsgAppResp && m.Index == 0 && !m.Reject &&
		r.log.Base().Index > 0 && m.Term == r.node.BasicStatus().Term
}

// Propose queues a write for the next entry. It refuses the write if this replica does not
// lead or is transferring leadership.
func (r *Replica) Propose(p *fsm.Proposal) {
	if r.leaderTerm == 0 || r.departure.transferring() {
		p.Fail(r.notLeader())
		return
	}
	r.idle = 0
	r.writes.queued = append(r.writes.queued, p)
}

// Read queues a linearizable read. All reads that are queued when a read round starts share that round.
func (r *Replica) Read(q *Read) {
	if r.leaderTerm == 0 {
		q.fail(r.notLeader())
		return
	}
	r.idle = 0
	r.reads.queued = append(r.reads.queued, q)
}

// Applied tells the replica that a group of consecutive entries has been applied, and the result written to the
// engine.
func (r *Replica) Applied(run *Apply, at raftlog.Position) {
	r.applied = at.Index
	r.clock.shardMs.Store(run.Time)
	if run.Boundary() {
		r.splitting = splitting{}
	}
	if n := len(run.Changes); n > 0 {
		r.reconfigure(run.Changes)
		r.log.Applied(at, &run.Changes[n-1].Conf.ConfState)
	} else {
		r.log.Applied(at, nil)
	}
	if r.conf.Left(r.id) {
		r.handleRemoval(run)
		return
	}
	// Tell Raft at once that the entries are applied, instead of at the next Ready. Otherwise the log could drop
	// entries that Raft still considers unapplied. Raft reads all such entries when it campaigns, and must not find
	// them gone.
	for _, m := range run.reply {
		// m acknowledges a whole batch of committed entries to Raft. The batch may be applied in several steps, so
		// limit m to the entries of this step. The steps share m, but Raft does not keep it.
		m.Entries = run.Entries
		_ = r.node.Step(m)
	}
}
