package execute

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/optimistic"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/write"
)

// A store copies a string for each SETBIT, SETRANGE or APPEND, and refuses a request whose copies are too large in
// total. A job copies the string only once, but has two drawbacks: the job must read and send the whole string, and
// watches see all its edits as one change. So a request with many such edits becomes a job only if the strings are
// known to be large, from the offsets or from a store's refusal.

// repeatedEdits reports whether a batch or a Txn edits a string several times. If so, it also estimates, from the
// offsets of the edits, how many bytes a store would copy for the repeated edits.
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

// startEdits runs a request that edits a string many times, either as a job or as an ordinary request. If the first
// choice is refused for a limit, it tries the other.
func (e *Executor) startEdits(c *Client, cmd Command, copiedBytes int) {
	first, second := e.startOrdinary, e.startAsJob
	if copiedBytes > maxCopiedBytes && !cmd.NeedsVersions {
		first, second = second, first
	}
	attempt := cmd
	attempt.Respond = func(response *kvpb.Response) {
		if isTooLarge(response) {
			go second(c, cmd) // Starting a request may block.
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
