package store

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/localpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/fsm"
)

// Changed waits until the list of replicas changed, or ctx ends.
func (s *Store) Changed(ctx context.Context) bool { return s.change.wait(ctx) }

func (s *Store) changed() { s.change.notify() }

// Report describes all replicas of the store, in the order of shard IDs. It returns nil once the store is stopping.
func (s *Store) Report() []*pdpb.ReplicaReport {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopping {
		return nil
	}
	reports := make([]*pdpb.ReplicaReport, 0, len(s.replicas))
	now := s.config.Raft.Elapsed()
	for _, l := range s.replicas {
		switch {
		case l.running != nil:
			report := l.running.report(now)
			if report.Leader == report.Peer {
				s.reportTime(l.running, report)
			}
			l.reportSnapshots(report)
			s.reportSplit(l, report)
			report.RoomNeeded = l.roomNeeded(now)
			reports = append(reports, report)
		case l.reserved != nil:
			report := &pdpb.ReplicaReport{Shard: uint64(l.shard), Peer: l.reserved.Peer, State: pdpb.ReplicaState_REPLICA_STATE_RESERVED}
			if l.reserved.State == localpb.ReplicaState_REPLICA_STATE_BUILDING {
				report.State = pdpb.ReplicaState_REPLICA_STATE_BUILDING
			}
			reports = append(reports, report)
		case l.sealed != nil:
			report := l.sealed.report()
			s.reportSplit(l, report)
			report.RoomNeeded = l.roomNeeded(now)
			reports = append(reports, report)
		}
	}
	slices.SortFunc(reports, func(a, b *pdpb.ReplicaReport) int { return int(int64(a.Shard) - int64(b.Shard)) })
	return reports
}

// Generations returns the generation of the data of each replica, by shard. It returns nil if the store is stopping.
//
// Unlike Report, it leaves out no replica. One that has not started yet, or is being sealed or dropped, appears with
// generation 0.
func (s *Store) Generations() map[uint64]uint32 {
	reports := s.Report()
	if reports == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	generations := map[uint64]uint32{}
	for id := range s.replicas {
		generations[uint64(id)] = 0
	}
	for _, r := range reports {
		generations[r.Shard] = r.GetEpoch().GetGeneration()
	}
	return generations
}

func (h *replicaHandle) report(nowMs uint64) *pdpb.ReplicaReport {
	st, size := h.status.Load(), h.estimateSize(nowMs)
	h.reportedBytes.Store(size.Bytes)
	h.heldBytes.Store(size.HeldBytes)
	r := &pdpb.ReplicaReport{
		Shard: uint64(st.Shard), Peer: uint64(st.Peer), State: pdpb.ReplicaState_REPLICA_STATE_RUNNING,
		Epoch: h.epoch(), Term: st.Term, Leader: uint64(st.Leader),
		Applied: st.Applied, Durable: st.Durable, Commit: st.Commit, LogBytes: uint64(st.LogBytes),
		ConfIndex: st.Conf.Index, ConfPending: st.Changing, ConfInLog: st.ConfInLog,
		Keys: size.Keys, Bytes: size.Bytes, LastIndex: st.LastIndex,
		Copy: uint32(h.view.Space()), Suspended: strings.ToValidUTF8(st.suspension.reason, "?"),
		Rebuilding: st.suspension.rebuild, Frozen: st.frozen, Differs: st.suspension.differs,
	}
	if st.Leader == st.Peer {
		r.ReadsServed, r.WritesServed = h.served.reads.Load(), h.served.writes.Load()
		r.ExtraWork = uint64(h.work.extra.Load())
		r.Txns = h.reportTxns()
	}
	r.Peers = peers(&st.Conf)
	r.Level = uint32(h.level.load())
	r.MajoritySync = metapb.MajoritySync(h.majoritySync())
	switch {
	case st.Removed:
		r.State, r.Retired = pdpb.ReplicaState_REPLICA_STATE_REMOVED, st.Retired
	case st.Conf.Index == 0:
		r.State = pdpb.ReplicaState_REPLICA_STATE_WAITING
	case st.rejoinReason != "":
		r.State, r.Reason = pdpb.ReplicaState_REPLICA_STATE_JOINING, st.rejoinReason
	}
	if f := st.Conf.Fence; f != (command.Fence{}) {
		r.Fence = &metapb.Fence{Term: f.Term, Number: f.Number}
	}
	for _, p := range st.Conf.Departed {
		r.Departed = append(r.Departed, uint64(p))
	}
	for _, f := range st.Followers {
		r.Followers = append(r.Followers, &pdpb.FollowerProgress{Peer: uint64(f.Peer), Match: f.Match, Active: f.Active, SlowsWrites: f.SlowsWrites})
	}
	for _, p := range st.NeedsSnapshot {
		r.NeedsSnapshot = append(r.NeedsSnapshot, uint64(p))
	}
	return r
}

// sizeEstimate is the engine's last answer about a replica's size. Asking takes about half the CPU of a report.
// While a replica applies nothing and publishes no status, only background work changes the answer.
type sizeEstimate struct {
	engine.Size
	status        *replicaStatus
	applied, atMs uint64
}

func (h *replicaHandle) estimateSize(nowMs uint64) engine.Size {
	status, applied := h.status.Load(), h.appliedIndex.Load()
	if last := &h.size; last.status != status || last.applied != applied || nowMs-last.atMs >= idleSizeAgeMs {
		*last = sizeEstimate{h.view.Size(), status, applied, nowMs}
	}
	return h.size.Size
}

func (d *sealedReplica) report() *pdpb.ReplicaReport {
	seal, state := d.row.Seal, &d.state
	return &pdpb.ReplicaReport{
		Shard: d.row.Shard.Id, Peer: d.row.Peer, State: pdpb.ReplicaState_REPLICA_STATE_SEALED,
		Reason:  fmt.Sprintf("generation %d has ended here", seal.Generation),
		Epoch:   &metapb.Epoch{Generation: state.Generation, Version: d.row.Shard.Version},
		Applied: state.Applied.Index, Commit: state.Applied.Index, ConfIndex: d.conf.Index, Peers: peers(&d.conf),
		Sealed: &pdpb.SealReport{
			Generation: seal.Generation, Attempt: seal.Attempt,
			AppliedTerm: state.Applied.Term, MaxTerm: seal.MaxTerm, SomeVotesLost: d.damage.GetPowerLost(),
			EpochTerm: state.LastLeader.Term, EpochLeader: uint64(state.LastLeader.Leader),
			PowerLost: d.damage.GetPowerLost(), Suspect: d.damage.GetSuspect(), Tail: d.tail.report(),
			MajoritySync: metapb.MajoritySync(state.MajoritySync),
		},
	}
}

// reportSnapshots adds the progress of incoming and outgoing snapshots.
func (l *lifecycle) reportSnapshots(r *pdpb.ReplicaReport) {
	for to, j := range l.running.sending {
		r.Sending = append(r.Sending, &pdpb.SnapshotProgress{Peer: uint64(to), Bytes: j.Sent.Load(), TotalBytes: j.Total.Load()})
	}
	slices.SortFunc(r.Sending, func(a, b *pdpb.SnapshotProgress) int { return cmp.Compare(a.Peer, b.Peer) })
	if in := l.incoming; in != nil && in.replica == l.running {
		r.Receiving = &pdpb.SnapshotProgress{
			Peer: uint64(in.header.From), Bytes: in.bytes.Load(), TotalBytes: in.header.Bytes,
		}
	}
}

// peers converts a Raft configuration to the placement driver's list of members and their roles.
func peers(c *fsm.Configuration) []*metapb.Peer {
	var list []*metapb.Peer
	for _, id := range c.Members() {
		role := metapb.PeerRole_PEER_ROLE_LEARNER
		switch {
		case c.Votes(id):
			role = metapb.PeerRole_PEER_ROLE_VOTER
		case slices.Contains(c.VotersOutgoing, uint64(id)):
			role = metapb.PeerRole_PEER_ROLE_OUTGOING
		}
		list = append(list, &metapb.Peer{Id: uint64(id), Store: uint64(id.Store()), Role: role})
	}
	return list
}

// Rejoining describes the replicas that have a new ID and have not rejoined yet.
func (s *Store) Rejoining() []string {
	var texts []string
	for _, r := range s.Report() {
		// Leave out a replica whose shard has split. It will never rejoin, because such a shard admits no new
		// members.
		if r.State == pdpb.ReplicaState_REPLICA_STATE_JOINING && r.End.GetParent() != r.Shard {
			texts = append(texts, fmt.Sprintf("shard %d, replica %v: %s", r.Shard, ident.PeerID(r.Peer), r.Reason))
		}
	}
	return texts
}

// LogBytes is the memory that the logs' entries take.
func (s *Store) LogBytes() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	total := uint64(0)
	for _, l := range s.replicas {
		if l.running != nil {
			total += uint64(l.running.status.Load().LogBytes)
		}
	}
	return total
}
