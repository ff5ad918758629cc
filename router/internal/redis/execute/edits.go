package execute

import (
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/effect"
	"github.com/miruvor/miruvor/shard/write"
)

// This file decides how to run a request that edits one string many times, with SETBIT, BITFIELD, SETRANGE or APPEND.
//
// A store copies the string for each edit, and refuses the request if the copies are too large in total. A job copies
// the string only once. But a job must read the string, and clients that watch the key for changes see
// all its edits as one change. So the request becomes a job only if the string is known to be large: either the edits
// have large offsets, or a store has already refused the request. Of a chunked string, a store copies only one chunk.

// edits describes how a batch or a Txn edits strings.
type edits struct {
	// repeated is true if it edits some string several times.
	repeated bool
	// copiedBytes estimates the size of a store's copies, guessing each string's length from the offsets of its edits.
	copiedBytes int
}

func editsOf(r *kvpb.Request) (e edits) {
	batch, ops := r.GetBatchWrite().GetWrites(), r.GetTxn().GetThenOps()
	if len(batch)+len(ops) < minEditsForJob {
		return e
	}
	lengths := map[string]int{}
	add := func(w write.Write) {
		setsFields := w.Op == command.Collection && collection.CodeOf(w.Value) == collection.SetBitFields
		if !effect.IsEdit(w.Op) && !setsFields {
			return
		}
		length, edited := lengths[string(w.Key)]
		e.repeated = e.repeated || edited
		if collection.WorthChunks(length, level.Oldest) {
			e.copiedBytes += collection.ChunkBytes
		} else {
			e.copiedBytes += length
		}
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
	return e
}
