package sim

import (
	"maps"
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/kvnode/transport"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/metapb"
)

// A merged scan is one request that reads several shards of a store. To confirm that it still leads those shards, the
// store asks their voters for their current terms, in messages outside Raft (R12a).
//
// To test this, the simulator adds other shards to a client's scan of one shard. It checks only the records of the
// original shard.

// mergeWithOthers turns the scan of one shard into a request that scans several shards. It adds every shard that is
// not related to the scanned shard by splits. The added shards have different keys.
//
// The request is still addressed to a single shard, r.Target. In half of the scans, the method changes r.Target to a
// scanned shard that the store n leads.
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

// ownPart takes the response to a scan of several shards, and keeps only the records of the operation's own shard.
//
// A store leaves out any shard that it cannot serve in such a scan. If it has left out the operation's shard, ownPart
// returns a refusal. The client then retries with a scan of that shard alone.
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

// scanMerged sends the store n a merged scan. It does so even if n leads none of those shards.
func (w *World) scanMerged(n *node) {
	c := newClient(w, 1002)
	c.pinnedStore = n.id
	c.do(&operation{shard: targetShard, kind: scan, merged: true}, func(*operation) {})
}

// deposedScanner tests that a deposed leader serves no outdated data in a scan of several shards. For such a scan, a
// store confirms its leadership with a TermCheck message, which asks the voters for their terms.
//
// The scenario lets the other stores elect a new leader, and then sends two scans to the old one. During the first
// scan, the old leader can exchange only TermCheck messages. During the second, it receives only copies of old
// answers, from the time when it still led.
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
