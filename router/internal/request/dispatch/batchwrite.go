package dispatch

import (
	"context"
	"sync"
	"time"

	"github.com/miruvor/miruvor/internal/session"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/parts"
)

// batchWrite sends each shard its part of a batch of writes, as a separate request with its own retries. The type
// parts.Batch divides the batch.
type batchWrite struct {
	dispatcher *Dispatcher
	ctx        context.Context
	session    *kvpb.Session
	// routerWrite holds the sequence number by which shards deduplicate retries of this batch. It comes from the
	// router's own session, and is set only if the client has no session.
	routerWrite *session.Write
	deadline    time.Time
	respond     func(*kvpb.Response)

	mu    sync.Mutex
	batch *parts.Batch
}

// startBatch sends each shard its part of a batch, as one command. The batch as a whole is not atomic.
func (d *Dispatcher) startBatch(ctx context.Context, req *kvpb.Request, deadline time.Time, respond func(*kvpb.Response)) {
	d.authorizeBatch(ctx, req, deadline, func(denied *kvpb.ErrorDetail) { // Check the whole batch before any part starts.
		if denied != nil {
			respond(kvpb.ErrorResponse(denied))
			return
		}
		d.startParts(ctx, req, deadline, respond)
	})
}

func (d *Dispatcher) startParts(ctx context.Context, req *kvpb.Request, deadline time.Time, respond func(*kvpb.Response)) {
	if _, notReady := d.Routes(); notReady != nil {
		respond(kvpb.ErrorResponse(notReady))
		return
	}
	batch := parts.NewBatch(req.GetBatchWrite(), MaxResponseBytes)
	w := &batchWrite{dispatcher: d, ctx: ctx, session: req.Session, deadline: deadline, respond: respond, batch: batch}
	if req.Session.GetClient() == 0 {
		w.routerWrite = d.BeginWrite()
	}
	w.start(w.advance(func() {}))
}

// advance first runs "record" under the lock, which lets the caller store a part's outcome. It then returns the parts
// that are ready to be sent. If the whole batch has ended, it responds to the client instead.
func (w *batchWrite) advance(record func()) []*parts.BatchPart {
	w.mu.Lock()
	record()
	due := w.batch.Next(w.dispatcher.cache.Table())
	response := w.batch.Response()
	w.mu.Unlock()

	if response == nil {
		return due
	}
	if w.routerWrite != nil {
		w.routerWrite.End()
	}
	w.respond(response)
	return nil
}

// endPart is called when one shard's part of a batch has ended. It runs the callback, which stores the outcome. It
// then starts any parts that can now be sent.
//
// A part may have been waiting for this one. For example, if a split is rolled back, writes to the parent shard wait
// for the requests that went to its children.
//
// endPart may run on the goroutine that reads a store's responses, so it must not block. Starting a part may block,
// and therefore happens on a new goroutine.
func (w *batchWrite) endPart(record func()) {
	if due := w.advance(record); len(due) > 0 {
		go w.start(due)
	}
}

func (w *batchWrite) start(due []*parts.BatchPart) {
	for _, p := range due {
		w.dispatcher.StartPinned(w.ctx, Pinned{
			Pin:         p.Pin,
			Request:     &kvpb.Request{Session: w.session, Call: &kvpb.Request_BatchWrite{BatchWrite: p.Request}},
			Deadline:    w.deadline,
			RouterWrite: w.routerWrite,
			Doubt:       p.Doubt,
			Respond:     func(r *kvpb.Response) { w.endPart(func() { w.batch.Answered(p, r) }) },
			Moved:       func(doubt *parts.Doubt) { w.endPart(func() { w.batch.Moved(p, doubt) }) },
		})
	}
}
