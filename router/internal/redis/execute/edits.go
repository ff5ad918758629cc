package execute

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/optimistic"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/write"
)

// This file decides how to run a request that edits one string many times, with SETBIT, SETRANGE or APPEND.
//
// A store copies the string for each edit, and refuses the request if the copies are too large in total. A job copies
// the string only once. But a job must read and send the whole string, and clients that watch the key for changes see
// all its edits as one change. So the request becomes a job only if the string is known to be large: either the edits
// have large offsets, or a store has already refused the request.

// repeatedEdits reports whether a batch or a Txn edits the same string several times, as with SETBIT. A store copies
// the whole string for each edit. copiedBytes estimates the total size of those copies, guessing the string's length
// from the edits' offsets.
func repeatedEdits(r *kvpb.Request) (copiedBytes int, repeats bool) {
	batch, ops := r.GetBatchWrite().GetWrites(), r.GetTxn().GetThenOps()
	if len(batch)+len(ops) < minEditsForJob {
		return 0, false
	}
	lengths := map[string]int{}
	add := func(w write.Write) {
		if !optimistic.IsEdit(w.Op) {
			return
		}
		length, edited := lengths[string(w.Key)]
		repeats = repeats || edited
		copiedBytes += length
		lengths[string(w.Key)] = max(length, w.Offset())
	}
	for _, w := range batch {
		add(write.Of(w))
	}
	for _, op := range ops {
		if w := op.GetWrite(); w != nil {
			add(write.Of(w))
		}
	}
	return copiedBytes, repeats
}

// startEdits runs a request that edits a string many times. It prefers a job if a store would have to copy too many
// bytes, and otherwise an ordinary request. If the preferred form is refused as too large, it tries the other form.
func (e *Executor) startEdits(c *Client, cmd Command, copiedBytes int) {
	first, second := e.startOrdinary, e.startAsJob
	if copiedBytes > maxCopiedBytes && !cmd.NeedsVersions {
		first, second = second, first
	}
	attempt := cmd
	attempt.Respond = func(response *kvpb.Response) {
		if isTooLarge(response) {
			go second(c, cmd) // Use a new goroutine, because starting a request may block and this callback must not.
			return
		}
		cmd.Respond(response)
	}
	first(c, attempt)
}

func (e *Executor) startAsJob(c *Client, cmd Command) {
	x := e.newExecution(c, cmd.Request)
	x.strategy = onlyQueued
	x.run()
}

// isTooLarge reports whether a request was refused for its size, and so has had no effect. A shard refuses a batch by
// refusing each of its writes.
func isTooLarge(response *kvpb.Response) bool {
	answers := response.GetBatchWrite().GetAnswers()
	for _, a := range answers {
		if d := a.GetError(); d.GetKind() != kvpb.Kind_KIND_REFUSED || d.GetReason() != kvpb.Reason_REASON_TOO_LARGE {
			return false
		}
	}
	return len(answers) > 0 || transact.Result{Response: response}.Refusal() == transact.TooLarge
}
