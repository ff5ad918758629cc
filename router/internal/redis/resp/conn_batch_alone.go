package resp

import (
	"slices"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/execute"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	shardcmd "github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

// This file runs a command alone if it has failed only because it shared a request or memory with other commands of
// its pipeline (X43). The command runs when its reply is due. That keeps the order of the commands on a key, and only
// one large response is in memory at a time.

// nthWrite returns the response to the nth of several writes that were merged into one request.
func (b *batch) nthWrite(s *slot, all *kvpb.Response, n int) *kvpb.Response {
	switch {
	case s.group == nil && execute.RunsPerCommand(all):
	case all.GetError() != nil:
		return all
	case !s.merged.Atomic || all.GetBatchWrite().GetApplied() || slices.ContainsFunc(all.GetBatchWrite().GetAnswers(), failedAsWhole):
		return commands.NthResponse(all.GetBatchWrite(), n)
	}
	w := write.Of(s.merged.Writes[n])
	b.flush()
	return b.holdInstead(s, b.executor.Do(b.client, execute.Command{
		Request: execute.Request{Request: w.Request()}, WritesOps: w.Op == shardcmd.Collection,
	}))
}

// failedAsWhole reports whether an answer shows that its batch has failed for another reason than one of its writes.
func failedAsWhole(a *kvpb.WriteAnswer) bool {
	return mayHaveEffect(a.GetError()) || a.GetError().GetReason() == kvpb.Reason_REASON_BUSY
}

// nthRead returns the response to the nth of several read ops that were merged into one request.
func (b *batch) nthRead(w *wire.Writer, s *slot, all *kvpb.Response, n int) *kvpb.Response {
	switch {
	case s.readsAlone:
	case all.GetError() == nil:
		return write.FromTxn(all.GetTxn().Answers[n])
	case b.clientIsGone(w):
		return skippedRead
	case all != noMemory && !execute.RunsPerCommand(all):
		return all
	}
	alone := &kvpb.Request{Call: &kvpb.Request_Get{Get: s.reads.ThenOps[n].GetGet()}}
	return b.holdInstead(s, b.executor.Do(b.client, execute.Command{Request: execute.Request{Request: alone}, MayReadMuch: true}))
}

// holdInstead reserves memory for a response in place of the slot's previous one, whose reply has been written.
func (b *batch) holdInstead(s *slot, response *kvpb.Response) *kvpb.Response {
	s.release()
	s.wanted = s.valueBytes(response)
	if !b.hold(s, s.wanted) {
		return noMemory
	}
	return response
}

// readAgain repeats the reads of a command that found no memory for a response, and replaces its responses. It first
// drops the large responses of the batch's other reads, whose commands will come here in turn. In an ordered pipeline
// it drops the small ones too, because a later read must not show an older state.
func (b *batch) readAgain(w *wire.Writer, refs []ref, responses []*kvpb.Response) {
	if b.clientIsGone(w) {
		return
	}
	b.awaitStarted()
	for _, s := range b.slots[:b.begun] {
		if s.onlyReads() && (b.order.on || (s.held > 0 && s.heldIn == b.budget)) {
			s.drop()
		}
	}
	var again []*slot
	for _, r := range refs {
		// Drop all of them, so that the reads of an atomic command see one state.
		if s := r.slot; s.onlyReads() && s.reads == nil && s.response.Load() != nil {
			s.release()
			s.response.Store(nil)
			again = append(again, s)
		}
	}
	b.missing.Add(int64(len(again)))
	for i, s := range again {
		if i >= window && s.group == nil {
			b.awaitResponse(again[i-window])
		}
		b.startSlot(s)
	}
	for i, r := range refs {
		if r.slot.onlyReads() {
			responses[i] = b.await(w, r)
		}
	}
}
