package cluster

import (
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/fitness"
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// The methods of this file that take a shard's ID require a shard that serves requests: not a parent that has split,
// or a child that has not started.

// ShardFacts describes one shard that serves.
type ShardFacts struct {
	ID     ident.ShardID
	Record *metapb.Shard

	// Leader is the connected store that has itself reported to lead the shard, or zero.
	Leader ident.StoreID
	// SinceLed is the time since a leader of the shard last reported. If none has, it is the time since this driver
	// learned of the generation.
	SinceLed time.Duration
	// Orphaned is set if no leader has reported since the term began, since a recovery, or since the stream of
	// the last leader ended.
	Orphaned bool
	// AwaitsReports is set while a new placement driver may have yet to hear from one of the shard's stores.
	AwaitsReports bool

	// ReportedGeneration is the generation that the stores report. SplitUnrecorded says that they report a split
	// which etcd does not know. Such a split, or a generation above that of the record, means that etcd has lost
	// records.
	ReportedGeneration uint32
	SplitUnrecorded    bool

	// TxnHome is the shard that decides the leader's oldest open transaction, or zero. TxnAge is that transaction's age.
	TxnHome ident.ShardID
	TxnAge  time.Duration
	// CatchUps are the members that have fallen behind the leader's log in memory.
	CatchUps []CatchUpFacts
}

// CatchUpFacts describes the progress of a replica that is catching up.
type CatchUpFacts struct {
	Shard ident.ShardID
	Store ident.StoreID
	// TimeLeft is an estimate, and zero if there was no progress.
	Elapsed, TimeLeft time.Duration
	// Snapshots counts the transfers that have begun. SentBytes is zero unless one is running.
	Snapshots             int
	SentBytes, TotalBytes uint64
	// Left counts the remaining bytes of the running snapshot, or else the missing entries.
	Left uint64
	// SlowsWrites is set if the leader slows the shard's writers for this replica.
	SlowsWrites bool
}

// Shards describes the shards that serve, by ID.
func (in Inspector) Shards() []ShardFacts {
	all := make([]ShardFacts, 0, len(in.view.shards))
	for _, sh := range in.view.sortedShards() {
		all = append(all, in.Shard(sh.id()))
	}
	return all
}

// Shard describes one shard.
func (in Inspector) Shard(id ident.ShardID) ShardFacts {
	v, sh, now := in.view, in.view.shards[id], in.now
	f := ShardFacts{
		ID:                 id,
		Record:             sh.record,
		SinceLed:           now.Sub(sh.lastLed),
		Orphaned:           sh.orphaned,
		AwaitsReports:      v.awaitsReports(sh, now),
		ReportedGeneration: sh.leaderView.leaderTerm.generation,
		SplitUnrecorded:    sh.endedUnrecorded(),
	}
	if !v.led(sh, now) {
		return f
	}
	f.Leader = sh.leaderView.leader.Store()
	txns := v.leaderReport(sh).GetTxns()
	if home := v.homeOfOldest(txns); home != nil {
		f.TxnHome, f.TxnAge = home.id(), oldestAge(txns)
	}
	for _, c := range sh.catchUps {
		f.CatchUps = append(f.CatchUps, CatchUpFacts{
			Shard: id, Store: c.peer.Store(), Elapsed: now.Sub(c.since), TimeLeft: c.timeLeft(now),
			Snapshots: c.snapshots, SentBytes: c.sentBytes, TotalBytes: c.totalBytes, Left: c.left, SlowsWrites: c.slowsWrites,
		})
	}
	return f
}

// VoterFacts describes one voter of a shard.
type VoterFacts struct {
	Store ident.StoreID
	// Runs is set if the store is connected, and reports this replica as running.
	Runs bool
	// Obstacle is why the voter is not ready (R72), or zero.
	Obstacle fitness.Conditions
}

// Voters describes the voters that the shard's leader has last reported.
func (in Inspector) Voters(id ident.ShardID) []VoterFacts {
	sh := in.view.shards[id]
	all := make([]VoterFacts, 0, len(sh.leaderView.peers))
	for _, p := range votersOf(sh.leaderView.peers) {
		all = append(all, VoterFacts{ident.StoreID(p.Store), in.view.runs(sh, p, in.now), in.obstacleOf(sh, p, 0)})
	}
	return all
}

// OutageFacts holds the possible causes for which a shard has no leader.
type OutageFacts struct {
	// Stateless is set for the child of a split if no connected store has its state. CopiesParent is set if a
	// store can copy that state from the parent without an administrator's consent.
	Stateless, CopiesParent bool
	// Recovery is nil unless the shard is being recovered.
	Recovery *RecoveryFacts
	// Members lists the replicas in the shard's route. BrokenLink is a broken link between two of them, or nil.
	Members    []*metapb.Peer
	BrokenLink *Link
	// WithoutLog lists the stores whose replicas have lost their logs and wait to rejoin, by ID.
	WithoutLog []ident.StoreID
}

// RecoveryFacts describes how far the recovery of a shard is.
type RecoveryFacts struct {
	// Sealed counts the stores that have stopped the shard and reported their state. Missing lists the others.
	Sealed  int
	Missing []ident.StoreID
	// Next is the generation that can begin. If it is nil, Obstacle says why.
	Next     *metapb.Formation
	Obstacle string
}

// Outage describes a shard that has no leader.
func (in Inspector) Outage(id ident.ShardID) OutageFacts {
	v, sh, now := in.view, in.view.shards[id], in.now
	f := OutageFacts{Stateless: v.stateless(sh, now), Members: sh.route.Peers}
	if f.Stateless {
		_, parent := v.newestParent(sh, now)
		f.CopiesParent = sh.record.FormedBySplit() && parent.GetEnd().GetParent() == sh.record.Parent
	}
	if sh.sealing() {
		sealed, missing := v.collect(sh)
		c := v.choose(sh, now)
		f.Recovery = &RecoveryFacts{Sealed: len(sealed), Missing: missing, Next: c.formation, Obstacle: c.why}
	}
	if link, broken := in.links.among(f.Members); broken {
		f.BrokenLink = &link
	}
	for _, store := range storeIDs(sh.record.Stores) {
		if v.stores[store].reportOf(sh).GetState() == pdpb.ReplicaState_REPLICA_STATE_JOINING {
			f.WithoutLog = append(f.WithoutLog, store)
		}
	}
	slices.Sort(f.WithoutLog)
	return f
}

// RebuildOutlook describes the prospects of a store that waits for a snapshot to rebuild its replica (R73). The first
// result says whether a replica with trusted data could send the snapshot. The second says whether another member is
// receiving a snapshot, and so comes first.
func (in Inspector) RebuildOutlook(id ident.ShardID, waiting ident.StoreID) (hasGoodCopy, queued bool) {
	sh := in.view.shards[id]
	for _, store := range storeIDs(sh.record.Stores) {
		if s := in.view.stores[store]; in.view.connected(s, in.now) {
			r := s.reportOf(sh)
			hasGoodCopy = hasGoodCopy || acts(r) && r.Suspended == ""
			queued = queued || store != waiting && r.GetReceiving() != nil
		}
	}
	return hasGoodCopy, queued
}

// Shortage describes a replica that lacks the disk space for a snapshot beside its old copy (R74).
type Shortage struct {
	Shard       ident.ShardID
	Store       ident.StoreID
	NeededBytes uint64
	// Obstacle is why the replica must keep its old copy. It is nil if nothing, or only a pending verification,
	// stands in the way.
	Obstacle error
}

// Shortages lists the replicas that lack the disk space for a snapshot, ordered by shard.
func (in Inspector) Shortages() (all []Shortage) {
	for _, sh := range in.view.sortedShards() {
		m := roomMaker{in.view, sh, in.now}
		for _, id := range sh.record.Stores {
			s := in.view.stores[ident.StoreID(id)]
			if !m.isShort(s) {
				continue
			}
			shortage := Shortage{Shard: sh.id(), Store: s.id(), NeededBytes: s.reportOf(sh).RoomNeeded}
			if _, err := m.heldWithout(s); !errors.Is(err, errVerifying) {
				shortage.Obstacle = err
			}
			all = append(all, shortage)
		}
	}
	return all
}

// LossFacts lists one shard's recoveries that may have lost writes, oldest first. Recoveries older than LossShown are
// left out.
type LossFacts struct {
	Record *metapb.Shard
	Losses []*metapb.Loss
}

// Losses lists the shards whose recent recoveries may have lost writes, ordered by ID. It includes shards that have
// split since, because children do not inherit the records of losses.
func (in Inspector) Losses() (all []LossFacts) {
	shards := maps.Clone(in.view.shards)
	maps.Copy(shards, in.view.dormant)
	for _, sh := range sortShards(shards) {
		if losses := recentLosses(sh.record, in.now); len(losses) > 0 {
			all = append(all, LossFacts{sh.record, losses})
		}
	}
	return all
}

// KeptParent describes a shard that has split, and whose replicas cannot be discarded yet (S22).
type KeptParent struct {
	Shard    ident.ShardID
	For      time.Duration
	Obstacle string
}

// KeptParents lists the shards that have split and whose replicas cannot be discarded yet, ordered by ID.
func (in Inspector) KeptParents() (all []KeptParent) {
	for _, sh := range in.view.splitting() {
		if !sh.record.Split.Ended() {
			continue
		}
		if why := in.view.whyParentKept(sh, in.now); why != "" {
			all = append(all, KeptParent{sh.id(), in.now.Sub(sh.updatedAt), why})
		}
	}
	return all
}
