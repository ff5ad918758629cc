package routertest

import (
	"bytes"
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
)

// mergedPage serves one scan page with the records of several shards, in key order. It reads the target shard and the
// other shards that the request lists. It leaves out any shard that the store cannot serve.
func (c *Cluster) mergedPage(store ident.StoreID, target *shard, r *kvpb.Request) *kvpb.Response {
	ask := r.GetScanPage()
	page := &kvpb.ScanPageResponse{Merged: true}
	shards := []*shard{target}
	for i, id := range ask.Others.Shards {
		epoch := &metapb.Epoch{Generation: ask.Others.Generations[i], Version: ask.Others.Versions[i]}
		s, single := c.shards[ident.ShardID(id)], &kvpb.Request{Target: &kvpb.Target{Shard: id, Epoch: epoch}}
		if c.unavailable(store, s, single) != nil || (ask.Stale == nil && c.refusal(store, s, single) != nil) {
			page.LeftOut = append(page.LeftOut, id)
			continue
		}
		shards = append(shards, s)
	}
	var records []*kvpb.Record
	for _, s := range shards {
		records = append(records, s.data.Range(ask)...)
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
