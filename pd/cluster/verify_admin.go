package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// rebuildRequest is an administrator's request to replace the data of one replica. The request expires, because it
// was checked only when it was accepted. If other replicas have failed since, carrying it out may no longer be safe.
type rebuildRequest struct {
	copy  uint32
	until time.Time
}

// Request handles an administrator's request to verify shards now, at full speed, and returns the progress so far.
// The request is kept only in memory and expires after verifyRequestLife, so the client repeats it until the shards
// are done. An error means that the request was refused and had no effect.
func (x *Verifier) Request(req *pdpb.VerifyShardsRequest, now time.Time) (*pdpb.VerifyShardsResponse, error) {
	shards, err := x.requestedShards(req.Shards...)
	if err != nil {
		return nil, err
	}
	resp := &pdpb.VerifyShardsResponse{SinceMs: now.UnixMilli()}
	if req.SinceMs > 0 {
		resp.SinceMs = min(resp.SinceMs, req.SinceMs)
	}
	for _, sh := range shards {
		s := x.stateOf(sh, now)
		s.request(resp.SinceMs, now)
		progress := &pdpb.ShardVerification{Shard: sh.record.Id}
		switch last, running := s.record.Last, s.record.Running; {
		case last.GetBeganMs() >= resp.SinceMs:
			progress.Done, progress.Bytes, progress.Replicas = true, last.Bytes, proto.CloneOf(last).Replicas
		case running.GetBeganMs() >= resp.SinceMs:
			progress.Bytes = running.Bytes
		}
		resp.Shards = append(resp.Shards, progress)
	}
	return resp, nil
}

// request asks for a verification of the shard that starts at sinceMs or later. If an earlier request is still
// pending, the call only extends that request's lifetime. A running verification thus need not start over.
func (s *verification) request(sinceMs int64, now time.Time) {
	for _, pass := range []*pdpb.VerifyPass{s.record.Last, s.record.Running} {
		// A start time in the future comes from a clock that was ahead. Clear it, so that the old verification does
		// not count as having begun after this request.
		if pass.GetBeganMs() > now.UnixMilli() {
			pass.BeganMs = 0
		}
	}
	if !s.isRequested(now) {
		s.requestedMs = sinceMs
	}
	s.requestedUntil = now.Add(verifyRequestLife)
}

func (x *Verifier) requestedShards(ids ...uint64) ([]*shard, error) {
	v := x.view
	switch {
	case !v.bootstrapped:
		return nil, errors.New("the cluster has no shards yet: see miructl cluster health")
	case len(ids) == 0:
		return v.sortedShards(), nil
	}
	named := map[ident.ShardID]*shard{}
	for _, id := range ids {
		sh := v.shards[ident.ShardID(id)]
		if sh == nil {
			return nil, fmt.Errorf("shard %d does not exist, or has split: see miructl shard ls", id)
		}
		named[sh.id()] = sh
	}
	return sortShards(named), nil
}

// CopyOf returns the number that identifies a store's copy of a shard's data. The number changes when that data is
// replaced. It is zero if the store has reported none.
func (x *Verifier) CopyOf(id ident.ShardID, store ident.StoreID) uint32 {
	if sh := x.view.shards[id]; sh != nil {
		return x.view.stores[store].reportOf(sh).GetCopy()
	}
	return 0
}

// Rebuild asks for a replica's data to be replaced by a snapshot. The response says whether the replacement has
// finished. An error means that the request was refused and had no effect.
func (x *Verifier) Rebuild(req *pdpb.RebuildReplicaRequest, now time.Time) (*pdpb.RebuildReplicaResponse, error) {
	shards, err := x.requestedShards(req.Shard)
	if err != nil {
		return nil, err
	}
	sh, id := shards[0], ident.StoreID(req.Store)
	report := x.view.stores[id].reportOf(sh)
	switch {
	case x.view.takingOver(now):
		return &pdpb.RebuildReplicaResponse{Copy: req.Copy}, nil
	case !x.view.connected(x.view.stores[id], now) || report.GetCopy() == 0:
		return nil, fmt.Errorf("store %v is not connected, or runs no replica of shard %v: see miructl shard get %[2]v", id, sh.id())
	}
	resp := &pdpb.RebuildReplicaResponse{Copy: cmp.Or(req.Copy, report.Copy)}
	if resp.Copy != report.Copy || report.Rebuilding {
		resp.Done = !report.Rebuilding
		return resp, nil
	}
	if err := x.checkRebuild(sh, id, req.Force, now); err != nil {
		return nil, err
	}
	s := x.stateOf(sh, now)
	if s.rebuilds == nil {
		s.rebuilds = map[ident.StoreID]rebuildRequest{}
	}
	s.rebuilds[id] = rebuildRequest{copy: report.Copy, until: now.Add(verifyRequestLife)}
	return resp, nil
}

func (x *Verifier) checkRebuild(sh *shard, id ident.StoreID, force bool, now time.Time) error {
	v, s := x.view, x.stateOf(sh, now)
	isSource := func(other ident.StoreID) bool {
		r := v.stores[other].reportOf(sh)
		runs := v.connected(v.stores[other], now) && r.GetState() == pdpb.ReplicaState_REPLICA_STATE_RUNNING
		return other != id && runs && r.Suspended == "" && s.suspension(other, r, now) == nil
	}
	disputed, _ := x.disputeOf(sh)
	switch report := v.stores[id].reportOf(sh); {
	case !slices.ContainsFunc(sh.voterStores(), isSource):
		return fmt.Errorf("shard %v has no other replica that runs and is not suspended: see miructl cluster health", sh.id())
	case !force && (len(disputed) > 0 || (!report.Differs && s.suspension(id, report, now) == nil)):
		return fmt.Errorf("no majority of shard %v shows that the replica on store %v is wrong; "+
			"--force replaces it all the same, normally by the leader's data", sh.id(), id)
	}
	return nil
}

// suspension returns an instruction to suspend a replica if its data differs from the majority's, or if an
// administrator wants it rebuilt. It returns nil otherwise, or if the replica has already followed the instruction.
func (s *verification) suspension(id ident.StoreID, report *pdpb.ReplicaReport, now time.Time) *pdpb.Suspend {
	if r := s.rebuilds[id]; now.Before(r.until) && r.copy == report.Copy && !report.Rebuilding {
		return &pdpb.Suspend{Copy: r.copy, Reason: cmp.Or(report.Suspended, "an administrator has asked to rebuild it"), Rebuild: true}
	}
	if found := s.verdictOn(id); found.GetVerdict() == verdictDiffers && found.Copy == report.Copy && !report.Differs {
		return &pdpb.Suspend{Copy: found.Copy, Reason: found.Reason}
	}
	return nil
}

// currentVerdict returns the latest verification result for a store's replica of the shard. It returns nil if there
// is no result, or if the replica's data has been replaced since.
func (x *Verifier) currentVerdict(sh *shard, id ident.StoreID) *pdpb.ReplicaVerdict {
	s := x.shards[sh.id()]
	if s == nil {
		return nil
	}
	found := s.verdictOn(id)
	if current := x.view.stores[id].reportOf(sh).GetCopy(); current != 0 && current != found.GetCopy() {
		return nil
	}
	return found
}

// disputeOf lists the stores in a dispute: their replicas hold different data, and no version of the data has a
// majority. It also returns the differing keys that were found for the first of these stores.
func (x *Verifier) disputeOf(sh *shard) (stores []ident.StoreID, keys []string) {
	for _, id := range sh.voterStores() {
		found := x.currentVerdict(sh, id)
		if found.GetVerdict() != verdictDisputed {
			continue
		}
		stores = append(stores, id)
		if keys == nil {
			keys = found.Keys
		}
	}
	return stores, keys
}

// Difference describes replicas of a shard that hold different data.
type Difference struct {
	Shard ident.ShardID
	// Store is the store whose replica differs from the majority. If no version of the data has a majority, Store is
	// zero, and Disputed lists the stores that disagree.
	Store    ident.StoreID
	Disputed []ident.StoreID
	// Keys are the first keys that differ, if they are known.
	Keys []string
}

// Differences lists the replicas whose data differs from the other replicas of their shard, sorted by shard. It
// leaves out a replica that is already being rebuilt.
func (x *Verifier) Differences() (all []Difference) {
	for _, sh := range x.view.sortedShards() {
		for _, id := range sh.voterStores() {
			report, found := x.view.stores[id].reportOf(sh), x.currentVerdict(sh, id)
			if report.GetRebuilding() || (!report.GetDiffers() && found.GetVerdict() != verdictDiffers) {
				continue
			}
			all = append(all, Difference{Shard: sh.id(), Store: id, Keys: found.GetKeys()})
		}
		if stores, keys := x.disputeOf(sh); len(stores) > 0 {
			all = append(all, Difference{Shard: sh.id(), Disputed: stores, Keys: keys})
		}
	}
	return all
}

// Overview counts the replicas by their latest verification result. It also returns the longest time that any shard
// has gone since its last successful verification.
func (x *Verifier) Overview(now time.Time) (verdicts map[pdpb.VerifyVerdict]int, oldest time.Duration) {
	verdicts = map[pdpb.VerifyVerdict]int{verdictGood: 0, verdictUnchecked: 0, verdictDamaged: 0, verdictDiffers: 0, verdictDisputed: 0}
	for _, sh := range x.view.sortedShards() {
		for _, id := range sh.voterStores() {
			verdicts[cmp.Or(x.currentVerdict(sh, id).GetVerdict(), verdictUnchecked)]++
		}
		if s := x.shards[sh.id()]; s != nil {
			oldest = max(oldest, now.Sub(time.UnixMilli(s.record.GoodMs)))
		}
	}
	return verdicts, oldest
}
