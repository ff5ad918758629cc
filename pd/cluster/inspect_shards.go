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
	"github.com/miruvor/miruvor/shard/command"
)

// The methods in this file accept only the IDs of shards that serve requests. That excludes a parent shard after its
// split, and a child shard that has not started yet.

// ShardFacts describes one shard that serves.
type ShardFacts struct {
	ID     ident.ShardID
	Record *metapb.Shard

	// Leader is the store that leads the shard. It is zero unless that store is connected, and has reported its
	// leadership itself.
	Leader ident.StoreID
	// SinceLed is the time since the last report from a leader of the shard. Before the first such report, the time
	// counts from when this driver learned of the shard's current generation.
	SinceLed time.Duration
	// Followed is set if the shard serves, but its leader's store is cut off from the driver. Leader is zero then.
	Followed bool
	// Orphaned is true while the driver waits for a report from a leader of the shard. It is set when the store of
	// the shard's leader disconnects, and after a recovery. A new leading driver starts with it set for all shards.
	Orphaned bool
	// AwaitsReports is set while a new leading driver still waits for the first report from one of the shard's
	// stores.
	AwaitsReports bool

	// ReportedGeneration and SplitUnrecorded reveal whether etcd has lost updates to the shard's record.
	// ReportedGeneration is the generation that the stores report, which should never exceed Record.Generation.
	// SplitUnrecorded is true if the stores report a split that is missing from etcd.
	ReportedGeneration uint32
	SplitUnrecorded    bool

	// TxnHome and TxnAge describe the oldest open transaction on this shard's leader. TxnHome is the shard that
	// decides the transaction's outcome. It is zero if no transaction is open.
	TxnHome ident.ShardID
	TxnAge  time.Duration
	// Freeze is set if scripts hold back the expiry of keys for long.
	Freeze *pdpb.FreezeReport
	// TimeAhead is how far the shard's time is ahead of the stores' clocks.
	TimeAhead time.Duration
	// Redating is nil unless the shard's last reset has counted keys, or still sets their expiries back.
	Redating *pdpb.Redating
	// CatchUps are the members that need log entries which the leader no longer has in memory.
	CatchUps []CatchUpFacts
}

// NeedsTimeReset reports whether the shard's time is far enough ahead to be set back (R86).
func (f ShardFacts) NeedsTimeReset() bool { return f.TimeAhead.Milliseconds() >= command.MinResetMs }

// CatchUpFacts describes the progress of a replica that is catching up.
type CatchUpFacts struct {
	Shard ident.ShardID
	Store ident.StoreID
	// Elapsed is how long the replica has been catching up. TimeLeft estimates the remaining time, and is zero if
	// there was no progress.
	Elapsed, TimeLeft time.Duration
	// Snapshots counts the snapshot transfers to this replica that have begun. SentBytes is zero unless a transfer is
	// running.
	Snapshots             int
	SentBytes, TotalBytes uint64
	// Left is what the replica has yet to receive: bytes during a snapshot transfer, and otherwise log entries.
	Left uint64
	// SlowsWrites is set if the leader throttles writes to the shard, so that this replica can catch up.
	SlowsWrites bool
}

// Shards describes the shards that serve requests, ordered by ID.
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
		f.Followed = v.followed(sh, now)
		return f
	}
	f.Leader = sh.leaderView.leader.Store()
	f.TimeAhead = time.Duration(v.leaderReport(sh).GetTimeAheadS()) * time.Second
	f.Redating = v.leaderReport(sh).GetRedating()
	txns := v.leaderReport(sh).GetTxns()
	f.Freeze = txns.GetFreeze()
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
	// Obstacle says why the voter is not ready to vote and acknowledge writes (R72). It is zero if the voter is
	// ready.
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

// OutageFacts holds the facts that may explain why a shard has no leader.
type OutageFacts struct {
	// Stateless is set if a split created this shard, and no connected store has its data. CopiesParent is set if a
	// store can copy the data from the parent shard again, without a forced recovery.
	Stateless, CopiesParent bool
	// Recovery is nil unless the shard is being recovered.
	Recovery *RecoveryFacts
	// Members lists the replicas in the shard's route. BrokenLink is a broken link between two of them, or nil.
	Members    []*metapb.Peer
	BrokenLink *Link
	// WithoutLog lists the stores whose replicas have lost their Raft logs and wait to rejoin. It is sorted.
	WithoutLog []ident.StoreID
}

// RecoveryFacts describes how far the recovery of a shard is.
type RecoveryFacts struct {
	// Sealed counts the stores that have stopped the shard and reported their state. Missing lists the others.
	Sealed  int
	Missing []ident.StoreID
	// Next describes the generation that the recovery is ready to start. If it is nil, Obstacle says what the
	// recovery waits for.
	Next     *metapb.Formation
	Obstacle string
	// Automatic says that the obstacle ends by itself within seconds.
	Automatic bool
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
		f.Recovery = &RecoveryFacts{Sealed: len(sealed), Missing: missing, Next: c.formation, Obstacle: c.why, Automatic: c.automatic}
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

// RebuildOutlook helps to explain why a store still waits for the snapshot that rebuilds its replica (R73). The first
// result is true if some replica has trusted data to send. The second is true if another store is receiving a
// snapshot of the shard, so that this store must wait its turn.
func (in Inspector) RebuildOutlook(id ident.ShardID, waiting ident.StoreID) (hasGoodCopy, queued bool) {
	sh := in.view.shards[id]
	for _, store := range storeIDs(sh.record.Stores) {
		if s := in.view.stores[store]; in.view.connected(s, in.now) {
			r := s.reportOf(sh)
			hasGoodCopy = hasGoodCopy || (acts(r) && r.Suspended == "")
			queued = queued || (store != waiting && r.GetReceiving() != nil)
		}
	}
	return hasGoodCopy, queued
}

// Shortage describes a replica that needs a snapshot, but whose disk cannot hold both the snapshot and the replica's
// old data (R74).
type Shortage struct {
	Shard       ident.ShardID
	Store       ident.StoreID
	NeededBytes uint64
	// Obstacle says why the replica may not delete its old data to make room for a snapshot. It is nil if there is no
	// obstacle, or if the driver is merely still verifying the other replicas' data.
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

// Losses lists the shards whose recent recoveries may have lost writes, ordered by ID. A shard stays in the list
// after it has split, because its children's records do not mention the loss.
func (in Inspector) Losses() (all []LossFacts) {
	shards := maps.Clone(in.view.shards)
	maps.Copy(shards, in.view.dormant)
	for _, sh := range sortShards(shards) {
		if losses := in.view.recentLosses(sh.record, in.now); len(losses) > 0 {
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
