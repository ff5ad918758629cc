package router

import (
	"context"
	"sync"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/guard"
	"github.com/miruvor/miruvor/router/routes"
	"github.com/miruvor/miruvor/shard/write"
)

// startBatch sends each shard its part of a batch, as one command. An atomic one
// must have a single part.
func (c *control) startBatch(ctx context.Context, r *kvpb.Request, deadline time.Time, respond func(*kvpb.Response)) {
	if d := guard.From(ctx).Authorize(nameOf(r), r); d != nil { // before any part starts
		respond(refusal(d))
		return
	}
	table := c.cache.Table()
	if table == nil {
		respond(refusal(kvpb.Detail(kvpb.Reason_REASON_NOT_READY, "this router has no routes yet: is a placement driver running?")))
		return
	}
	asked := r.GetBatchWrite()
	parts := split(table, asked)
	if asked.Atomic && len(parts) > 1 {
		respond(refusal(kvpb.Detail(kvpb.Reason_REASON_CROSS_SHARD,
			"the keys of the atomic batch lie in %d shards; nothing was written: give them one {tag}", len(parts))))
		return
	}
	w := &batchWrite{atomic: asked.Atomic, answers: make([]*kvpb.WriteAnswer, len(asked.Writes)), missing: len(parts), respond: respond}
	for _, p := range parts {
		c.launch(&flight{
			control: c, ctx: ctx, deadline: deadline, write: true, bound: &pinned{p.route.Shard, p.route.Epoch.Version},
			request: &kvpb.Request{Session: r.Session, Call: &kvpb.Request_BatchWrite{BatchWrite: &kvpb.BatchWriteRequest{
				Writes: p.writes, Atomic: asked.Atomic,
			}}},
			respond: func(answer *kvpb.Response) { w.collect(p, answer) },
		})
	}
}

// part is what a batch asks of one shard, in the order of the batch.
type part struct {
	route   *routes.Route
	writes  []*kvpb.Write
	indexes []int // of the writes in the batch
}

func split(table *routes.Table, r *kvpb.BatchWriteRequest) []*part {
	var parts []*part
	byShard := map[*routes.Route]*part{}
	for i, w := range r.Writes {
		route := table.Find(write.Of(w).Key)
		p := byShard[route]
		if p == nil {
			p = &part{route: route}
			byShard[route], parts = p, append(parts, p)
		}
		p.writes, p.indexes = append(p.writes, w), append(p.indexes, i)
	}
	return parts
}

// batchWrite collects the answers of the parts.
type batchWrite struct {
	atomic  bool
	respond func(*kvpb.Response)

	mu      sync.Mutex
	answers []*kvpb.WriteAnswer
	missing int
	bytes   int
	applied bool
}

// collect stores the results of a part, and responds after the last part.
func (w *batchWrite) collect(p *part, r *kvpb.Response) {
	if d := r.GetError(); d != nil && w.atomic {
		w.respond(r)
		return
	}
	w.mu.Lock()
	w.applied = !w.atomic || r.GetBatchWrite().GetApplied()
	for i, place := range p.indexes {
		if d := r.GetError(); d != nil {
			w.answers[place] = &kvpb.WriteAnswer{Is: &kvpb.WriteAnswer_Error{Error: d}}
			continue
		}
		w.answers[place] = w.fit(r.GetBatchWrite().Answers[i])
	}
	w.missing--
	last := w.missing == 0
	w.mu.Unlock()
	if last {
		w.respond(&kvpb.Response{Answer: &kvpb.Response_BatchWrite{BatchWrite: &kvpb.BatchWriteResponse{Answers: w.answers, Applied: w.applied}}})
	}
}

// fit omits a previous value that would make the message too large. w.mu must be held.
func (w *batchWrite) fit(a *kvpb.WriteAnswer) *kvpb.WriteAnswer {
	size := a.SizeVT()
	if was := write.ResultOf(a).Previous; was != nil && w.bytes+size > maxAnswerBytes {
		size -= len(was.Value)
		omitOf(was)
	}
	w.bytes += size
	return a
}

func refusal(d *kvpb.ErrorDetail) *kvpb.Response {
	return &kvpb.Response{Answer: &kvpb.Response_Error{Error: d}}
}
