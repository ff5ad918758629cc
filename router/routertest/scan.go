package routertest

import (
	"bytes"
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/process/invariant"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/shard/keys"
)

// mergedPage serves one scan page with the records of several shards, in key order. It reads the target shard and the
// other shards that the request lists. It leaves out any shard that the store cannot serve.
func (c *Cluster) mergedPage(store ident.StoreID, target *shard, r *kvpb.Request) *kvpb.Response {
	ask := r.GetScanPage()
	shards, leftOut := c.servable(store, target, ask.Others, ask.Stale != nil)
	shards = slices.DeleteFunc(shards, func(s *shard) bool { // Only the page of a single shard heeds a freeze or a lock.
		if !s.data.Frozen() && !s.data.Txns().Locked() {
			return false
		}
		leftOut = append(leftOut, uint64(s.id))
		return true
	})
	page := &kvpb.ScanPageResponse{Merged: true, LeftOut: leftOut}
	var records []*kvpb.Record
	for _, s := range shards {
		own, stamps := s.data.Range(ask)
		records, page.Stamps = append(records, own...), append(page.Stamps, stamps...)
	}
	slices.SortFunc(records, func(a, b *kvpb.Record) int { return bytes.Compare(a.Key, b.Key) })
	if ask.Reverse {
		slices.Reverse(records)
	}
	size := 0
	for _, record := range records {
		if len(page.Records) == int(ask.Limit) || size >= int(ask.MaxBytes) {
			page.More = true
			break
		}
		page.Records, page.Last = append(page.Records, record), record.Key
		size += record.SizeVT()
	}
	return &kvpb.Response{Answer: &kvpb.Response_ScanPage{ScanPage: page}}
}

// mergedCounters sums up the counters of the same shards that mergedPage would read.
func (c *Cluster) mergedCounters(store ident.StoreID, target *shard, r *kvpb.Request) *kvpb.Response {
	ask := r.GetCounters()
	shards, leftOut := c.servable(store, target, ask.Others, false)
	sum, totals := &kvpb.CountersResponse{Complete: true, Merged: true, LeftOut: leftOut}, make([]keys.Counters, len(ask.Namespaces))
	for _, s := range shards {
		got := s.data.Do(r).GetCounters()
		if !got.GetComplete() {
			sum.LeftOut = append(sum.LeftOut, uint64(s.id))
		}
		for i, record := range got.GetCounters() {
			counters, err := keys.ParseCounters(record)
			invariant.NoError(err, "parse the counters")
			totals[i].AddAll(&counters)
		}
	}
	for i := range totals {
		sum.Counters = append(sum.Counters, keys.AppendCounters(nil, &totals[i]))
	}
	return &kvpb.Response{Answer: &kvpb.Response_Counters{Counters: sum}}
}

// servable returns the target and those of the others that the store can serve.
func (c *Cluster) servable(store ident.StoreID, target *shard, others *kvpb.Targets, stale bool) (shards []*shard, leftOut []uint64) {
	shards = []*shard{target}
	for i, id := range others.Shards {
		epoch := &metapb.Epoch{Generation: others.Generations[i], Version: others.Versions[i]}
		s, single := c.shards[ident.ShardID(id)], &kvpb.Request{Target: &kvpb.Target{Shard: id, Epoch: epoch}}
		if c.unavailable(store, s, single) != nil || (!stale && c.refusal(store, s, single) != nil) {
			leftOut = append(leftOut, id)
			continue
		}
		shards = append(shards, s)
	}
	return shards, leftOut
}
