package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/dustin/go-humanize"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/pd/phrase"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/partition"
)

// SplitLimits are the placement settings that bound a split. Zero means no bound.
type SplitLimits struct {
	DiskStop      float64
	StoreReplicas int
}

func (l SplitLimits) diskStop() float64 { return cmp.Or(l.DiskStop, 1) }

// SetSplitLimits sets the maximum disk usage and replica count of a store. A split is refused if it would take a
// store beyond either limit.
func (v *View) SetSplitLimits(l SplitLimits) { v.splitLimits = l }

// MaySplit returns nil if the shard can be split now, and otherwise the reason why not (S4, S5).
func (v *View) MaySplit(id ident.ShardID, now time.Time) error {
	sh := v.anyShard(id)
	switch {
	case sh == nil || (sh.record.Parent != 0 && sh.record.Generation == 0):
		return fmt.Errorf("there is no shard %v", id)
	case sh.record.Split.Ended():
		return fmt.Errorf("shard %v has already been split into %s", id, phrase.Children(sh.record.Split))
	}
	err := cmp.Or(v.checkSplitCluster(now), v.checkSplitShard(sh, now))
	for _, store := range storeIDs(sh.record.Stores) {
		if err == nil {
			err = v.checkSplitStore(sh, v.stores[store], now)
		}
	}
	if err != nil {
		return fmt.Errorf("shard %v cannot be split: %w", id, err)
	}
	return nil
}

// checkSplitCluster returns an error if no shard of the cluster may split now. A split needs new shard IDs, and an
// etcd that was restored from an old copy could hand out IDs that are in use. To rule that out, every store must have
// reported, and must have only shards that etcd knows.
func (v *View) checkSplitCluster(now time.Time) error {
	if why := v.unsettled(now); why != "" {
		return errors.New(why)
	}
	for _, s := range v.sortedStores() {
		if s.record.State == metapb.StoreState_STORE_STATE_REMOVED {
			continue
		}
		if s.lastReport.IsZero() {
			return fmt.Errorf("store %v has not reported to this placement driver; start it, or `miructl store remove %v`", s.id(), s.id())
		}
		if unknown := v.unknownShards(s); len(unknown) > 0 {
			return fmt.Errorf("store %v has shard %v, which etcd does not record; restore the newest copy of etcd", s.id(), unknown[0])
		}
	}
	return nil
}

func (v *View) unknownShards(s *store) (unknown []ident.ShardID) {
	for id := range s.replicas {
		if v.anyShard(id) == nil {
			unknown = append(unknown, id)
		}
	}
	slices.Sort(unknown)
	return unknown
}

func (v *View) checkSplitShard(sh *shard, now time.Time) error {
	hashes := RangeOf(sh.record.Range)
	switch parent := v.splits[ident.ShardID(sh.record.Parent)]; {
	case TooNarrow(hashes):
		return fmt.Errorf("it has %d hashes, and each child needs %d", Width(hashes), MinShardHashes)
	case sh.whyBlocked() != "":
		return errors.New(sh.whyBlocked())
	case parent != nil:
		return fmt.Errorf("the split of its parent, shard %v, is not done; `miructl op ls` shows what it waits for", parent.id())
	case !v.led(sh, now):
		return errors.New("it has no leader")
	case v.shardLevel(sh) < level.Oldest:
		return fmt.Errorf("it has not reached feature level %d yet; try again in a few seconds", level.Oldest)
	case !sh.votersAreStores() || v.leaderReport(sh).GetConfPending():
		return errors.New("it has a learner, or its members are changing; try again when `miructl op ls` shows nothing for it")
	}
	for _, p := range sh.leaderView.peers {
		if !v.runs(sh, p, now) {
			return fmt.Errorf("its replica on store %d does not run", p.Store)
		}
	}
	return nil
}

// leaderReport returns the latest report of the shard's leader, or nil if no leader is known.
func (v *View) leaderReport(sh *shard) *pdpb.ReplicaReport {
	return v.reportsOf(sh.id())(sh.leaderView.leader.Store())
}

func (v *View) checkSplitStore(sh *shard, s *store, now time.Time) error {
	if !v.present(s, now) {
		return errors.New("one of its stores is not connected")
	}
	if s.record.State == metapb.StoreState_STORE_STATE_DRAINING {
		return fmt.Errorf("store %v is being drained, which the split would hold up; try again when the shard has left it", s.id())
	}
	for _, other := range v.splitting() {
		if other.record.Split.Pending() && other.mayHost(s.id()) {
			return fmt.Errorf("store %v is copying shard %v, and copies one shard at a time; wait for operation %d",
				s.id(), other.id(), other.record.Split.Operation)
		}
	}
	most := min(cmp.Or(int(s.stats.GetMaxReplicas()), math.MaxInt), cmp.Or(v.splitLimits.StoreReplicas, math.MaxInt))
	if has := len(s.replicas); has+SplitReplicas > most {
		return fmt.Errorf("store %v has %d of at most %d replicas, and a split needs room for %d more; add a store, or raise the limit",
			s.id(), has, most, SplitReplicas)
	}
	bytes := max(s.replicas[sh.id()].GetBytes(), v.leaderReport(sh).GetBytes())
	if use := diskUse(s.stats, bytes); use > v.splitLimits.diskStop() {
		return fmt.Errorf("a copy of %s would fill the disk of store %v to %.0f %%, and placement.disk-stop is %.0f %%; free disk space, or add a store",
			humanize.IBytes(bytes), s.id(), 100*use, 100*v.splitLimits.diskStop())
	}
	return nil
}

// diskUse returns the fraction of a disk that would be used after adding the given number of bytes. It returns zero
// if the disk's size is unknown.
func diskUse(stats *pdpb.StoreStats, more uint64) float64 {
	capacity := stats.GetCapacityBytes()
	if capacity == 0 {
		return 0
	}
	return float64(capacity-min(capacity, stats.AvailableBytes)+more) / float64(capacity)
}

// HighestShard returns the highest shard ID that etcd records or any store reports.
func (v *View) HighestShard() (highest ident.ShardID) {
	ids := slices.Concat(slices.Collect(maps.Keys(v.shards)), slices.Collect(maps.Keys(v.dormant)))
	for _, s := range v.stores {
		ids = append(ids, v.unknownShards(s)...)
	}
	return slices.Max(append(ids, 0))
}

// SplitOrigin says who has asked for a split, why, and at which hash the shard is to be split.
type SplitOrigin struct {
	By, Why          string
	Operation, Nonce uint64
	// Cut is the hash at which the shard is split. The first new shard gets the hashes up to and including Cut. If
	// Cut is zero, the shard's range is halved.
	Cut partition.Hash
}

// BeginSplit returns the etcd records that start a split. MaySplit must have returned nil for the shard. The two new
// shards get the IDs "first" and "first"+1.
func (v *View) BeginSplit(id, first ident.ShardID, origin SplitOrigin, now time.Time) SplitStep {
	sh := v.shards[id]
	next, whole := proto.CloneOf(sh.record), sh.record.Range
	cut := uint32(cmp.Or(origin.Cut, Middle(RangeOf(whole))))
	invariant.True(int64(cut)-int64(whole.First)+1 >= MinShardHashes && int64(whole.Last)-int64(cut) >= MinShardHashes,
		"a cut after hash %08x leaves a child of shard %v too few hashes", cut, id)
	next.Split = &metapb.Split{
		Attempt: next.Split.GetAttempt() + 1, State: metapb.SplitState_SPLIT_STATE_BUILDING, Fence: v.NextFence(),
		Children: []*metapb.SplitChild{
			{Shard: uint64(first), Range: &metapb.HashRange{First: whole.First, Last: cut}},
			{Shard: uint64(first) + 1, Range: &metapb.HashRange{First: cut + 1, Last: whole.Last}},
		},
		Operation: origin.Operation, By: origin.By, Why: origin.Why, Nonce: origin.Nonce,
		Bytes: v.leaderReport(sh).GetBytes(), BeganMs: now.UnixMilli(),
	}
	step := SplitStep{Parent: next}
	for _, c := range next.Split.Children {
		step.Children = append(step.Children, next.PlannedChild(c))
	}
	return step
}
