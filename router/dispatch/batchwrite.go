package dispatch

import (
	"context"
	"sync"
	"time"

	"github.com/miruvor/miruvor/internal/session"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/guard"
	"github.com/miruvor/miruvor/router/parts"
	"github.com/miruvor/miruvor/shard/request"
)

// MaxResponseBytes bounds the values in the response to a batch. It leaves room in a message of
// 16 MiB for one more record.
const MaxResponseBytes = 11 << 20

// batchWrite starts a flight for each part of a batch. parts.Batch decides what the parts are.
type batchWrite struct {
	dispatcher  *Dispatcher
	ctx         context.Context
	session     *kvpb.Session
	routerWrite *session.Write // of all parts, if the client has no session
	deadline    time.Time
	respond     func(*kvpb.Response)

	mu    sync.Mutex
	batch *parts.Batch
}

// startBatch sends each shard its part of a batch, as one command. An atomic one
// must have a single part.
func (d *Dispatcher) startBatch(ctx context.Context, req *kvpb.Request, deadline time.Time, respond func(*kvpb.Response)) {
	if denied := guard.From(ctx).Authorize(request.Name(req), req); denied != nil { // before any part starts
		respond(kvpb.ErrorResponse(denied))
		return
	}
	if _, notReady := d.Routes(); notReady != nil {
		respond(kvpb.ErrorResponse(notReady))
		return
	}
	batch := parts.NewBatch(req.GetBatchWrite(), MaxResponseBytes)
	if req.GetBatchWrite().Atomic && batch.HasSeveralHashes() {
		d.metrics.multiHashBatches.Inc()
	}
	w := &batchWrite{dispatcher: d, ctx: ctx, session: req.Session, deadline: deadline, respond: respond, batch: batch}
	if req.Session.GetClient() == 0 {
		w.routerWrite = d.BeginWrite()
	}
	w.advance(func() {})
}

// advance calls record to update the batch. It then starts the parts that are due, or responds if
// none is left.
func (w *batchWrite) advance(record func()) {
	w.mu.Lock()
	record()
	due := w.batch.Next(w.dispatcher.cache.Table())
	response := w.batch.Response()
	w.mu.Unlock()

	for _, p := range due {
		w.start(p)
	}
	if response == nil {
		return
	}
	if w.routerWrite != nil {
		w.routerWrite.End()
	}
	w.respond(response)
}

func (w *batchWrite) start(p *parts.BatchPart) {
	w.dispatcher.StartPinned(w.ctx, Pinned{
		Pin:         p.Pin,
		Request:     &kvpb.Request{Session: w.session, Call: &kvpb.Request_BatchWrite{BatchWrite: p.Request}},
		Deadline:    w.deadline,
		RouterWrite: w.routerWrite,
		Doubt:       p.Doubt,
		Respond:     func(r *kvpb.Response) { w.advance(func() { w.batch.Answered(p, r) }) },
		// The new parts are authorized, which may block, and the caller may be a store's stream.
		Moved: func(doubt *parts.Doubt) { go w.advance(func() { w.batch.Moved(p, doubt) }) },
	})
}
