package sim

import (
	"maps"
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/transport"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
)

// A merged scan reads its shard together with other shards. The store then confirms its leadership by asking the
// voters for their terms, outside Raft (R12a). The checker sees only the records of the scan's own shard.

// mergeWithOthers makes a scan read several shards, by adding the shards that descend from other initial shards. For
// half of the scans, it addresses the request to one of the scanned shards that the store leads.
func (a *attempt) mergeWithOthers(n *node, r *kvpb.Request) {
	w, o := a.client.world, a.operation
	own, _ := w.keyIn(o.shard)
	epochs := map[uint64]*metapb.Epoch{r.Target.Shard: r.Target.Epoch}
	for _, record := range w.pd.records {
		if initial, _ := w.keyIn(ident.ShardID(record.Id)); initial != own {
			epochs[record.Id] = &metapb.Epoch{Generation: record.Generation, Version: record.Version}
		}
	}
	for _, report := range n.reports() {
		if epoch := epochs[report.Shard]; epoch != nil && report.Leader == report.Peer && o.number/2%2 == 0 {
			r.Target = &kvpb.Target{Shard: report.Shard, Epoch: epoch}
		}
	}
	delete(epochs, r.Target.Shard)
	others := &kvpb.Targets{Shards: slices.Sorted(maps.Keys(epochs))}
	for _, id := range others.Shards {
		others.Generations = append(others.Generations, epochs[id].Generation)
		others.Versions = append(others.Versions, epochs[id].Version)
	}
	r.GetScanPage().Others = others
}

// ownPart extracts the operation's own shard from the response to a merged scan. If the page does not cover that
// shard, ownPart returns a refusal, and the retry scans the shard alone.
func (a *attempt) ownPart(asked *kvpb.Request, r *kvpb.Response) *kvpb.Response {
	o, page := a.operation, r.GetScanPage()
	if !page.GetMerged() && asked.Target.Shard == uint64(o.shard) {
		return r
	}
	if !page.GetMerged() || slices.Contains(page.LeftOut, uint64(o.shard)) {
		o.merged = false
		return kvpb.ErrorResponse(kvpb.Detail(kvpb.Reason_REASON_BUSY, "shard %v is left out", o.shard))
	}
	own := a.client.world.checker.history(o.shard).keys
	page.Records = slices.DeleteFunc(page.Records, func(r *kvpb.Record) bool { return own[string(r.Key)] == nil })
	return r
}

// scanMerged begins a scan of several shards at a store, whether or not the store leads.
func (w *World) scanMerged(n *node) {
	c := newClient(w, 1002)
	c.pinnedStore = n.id
	c.do(&operation{shard: targetShard, kind: scan, merged: true}, func(*operation) {})
}

// deposedScanner scans at a deposed leader that does not know of its successor. First, only its requests for the
// voters' terms are delivered. Later it receives only delayed answers to such a request from before the election.
func deposedScanner(w *World) {
	w.advance(w.between(100*millisecond, 200*millisecond))
	leader, _ := w.roles()
	if leader == nil {
		return
	}
	net := w.network
	var answers []packet
	net.filter = func(l link, m *transport.Envelope) verdict {
		if l.to == leader.id && slices.Contains(m.TermCheck.GetConfirmed(), uint64(targetShard)) {
			answers = append(answers, packet{l, *m})
		}
		return deliver
	}
	w.scanMerged(leader)
	w.advance(20 * millisecond)
	leader.ticksPaused = true
	net.filter = func(l link, m *transport.Envelope) verdict {
		if m.TermCheck == nil && (l.from == leader.id || l.to == leader.id) {
			return drop
		}
		return deliver
	}
	if w.writeAtSuccessor(leader) {
		w.scanMerged(leader)
		w.advance(20 * millisecond)
		net.isolate(leader.id)
		w.scanMerged(leader)
		w.advance(10 * millisecond)
		for _, p := range answers {
			net.arrive(p)
		}
		w.advance(20 * millisecond)
	}
	leader.ticksPaused = false
	net.heal()
}
