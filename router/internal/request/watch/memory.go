package watch

import (
	"github.com/miruvor/miruvor/internal/process/memory"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/request/dispatch"
)

// streamBytes is the memory of a stream, and of a watch that has a goroutine and a full queue.
const streamBytes = int(memory.WatchStreamBytes)

// acquireSlot charges a new watch. A slot covers an idle watch of short keys in few shards, on a stream that is charged apart.
// Hub.buffers holds the rest.
func (w *watch) acquireSlot(shards int) *kvpb.ErrorDetail {
	h, c := w.hub, &w.hub.config
	if w.internal {
		return nil
	}
	if !h.slots.TryAcquire(w.owner, 1) {
		return c.Calls.Dispatcher.Reject(dispatch.CauseWatches, 1000, "this router allows %d watches%s: close some, ask another router, or raise --max-watches",
			c.Account.Limit(int64(c.MaxWatches)), h.slots.Explain(w.owner, "watches"))
	}
	if !w.isWide() {
		shards = 1
	}
	w.fixedBytes = max(0, keyCopies*max(len(w.selection.span.Start), len(w.selection.span.End))+shards*shardBytes-freeFixedBytes)
	if w.member.stream == nil {
		w.fixedBytes += streamBytes
	}
	d := h.acquireBuffers(w.owner, w.fixedBytes)
	if d != nil {
		h.slots.Release(w.owner, 1)
	}
	return d
}

// releaseSlot undoes acquireSlot, and returns the watch to its user's quota.
func (w *watch) releaseSlot() {
	w.releaseQuota()
	if !w.internal {
		w.hub.slots.Release(w.owner, 1)
		w.hub.buffers.Release(w.owner, w.fixedBytes)
	}
}

func (h *Hub) acquireBuffers(owner string, bytes int) *kvpb.ErrorDetail {
	if h.buffers.TryAcquire(owner, bytes) {
		return nil
	}
	return h.config.Calls.Dispatcher.Reject(dispatch.CauseWatches, 1000,
		"this router has no memory for further watches%s: put several on a stream, ask another router, or raise --memory", h.buffers.Explain(owner, "bytes"))
}

// mayQueue reports whether the queue has room for an event. The caller must hold mu.
func (w *watch) mayQueue(e *event) bool {
	return w.queuedBytes < maxQueueBytes && (w.member.stream == nil || w.growBacklog(w.queuedBytes+e.queuedBytes()-freeQueueBytes))
}

// growBacklog raises what a [member] holds for its queue and its goroutine. Such work can wait, so it leaves half of the
// memory to new watches and streams. The caller must hold mu.
func (w *watch) growBacklog(bytes int) bool {
	b, more := &w.hub.buffers, bytes-w.backlogBytes
	if more <= 0 {
		return true
	}
	// The first condition spares most events the sum over all budgets.
	if used := b.Used() + int64(more); (used > b.Max/16 && used > w.hub.config.BufferAccount.Limit(b.Max)/2) || !b.TryAcquire(w.owner, more) {
		return false
	}
	w.backlogBytes = bytes
	return true
}

// setBacklog is growBacklog for what cannot be refused, and also shrinks. The caller must hold mu.
func (w *watch) setBacklog(bytes int) {
	bytes = max(0, bytes)
	w.hub.buffers.ForceAcquire(w.owner, bytes-w.backlogBytes)
	w.backlogBytes = bytes
}

// acquireGoroutine charges a goroutine for a [member]. The first of a stream always gets one, so that every stream makes progress.
func (w *watch) acquireGoroutine(first bool) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if first {
		w.setBacklog(max(w.backlogBytes, streamBytes))
	}
	return w.growBacklog(streamBytes)
}

// releaseGoroutine also drops the arrays of a long queue.
func (w *watch) releaseGoroutine() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.setBacklog(w.queuedBytes - freeQueueBytes)
	if len(w.queue) == 0 {
		w.queue, w.spare = w.firstRoom[:0:1], w.firstRoom[1:1]
		clear(w.firstRoom[:])
	}
}
