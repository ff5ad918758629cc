package write

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
)

// leastResultBytes is the minimum size that one write of a batch or a Txn adds to the outcome stored for retries, not
// counting an op's reply.
const leastResultBytes = 6

// ResultCannotBeKept reports whether a request's arguments alone show that its result is too large to store for
// retries. Without this check, every replica would execute such a request and then roll it back (C12). It assumes
// that the comparisons of a Txn hold, and that no op fails with an error.
func ResultCannotBeKept(r *kvpb.Request) bool {
	if op := opOf(r.GetGeneric()); op != nil {
		return collection.LeastReplyBytes(op) > command.MaxOutcome
	}
	bytes, writesOps := 0, false
	addWrite := func(w *kvpb.Write) {
		if op := opOf(w.GetGeneric()); op != nil {
			bytes += leastResultBytes + collection.LeastReplyBytes(op)
			writesOps = true
		}
	}
	for _, w := range r.GetBatchWrite().GetWrites() {
		addWrite(w)
	}
	for _, operation := range r.GetTxn().GetThenOps() {
		addWrite(operation.GetWrite())
		if op := operation.GetGet().GetOp(); len(op) > 0 {
			bytes += collection.LeastReplyBytes(op)
		}
	}
	return writesOps && bytes > command.MaxOutcome
}

// opOf returns the encoded op of a write to a collection, and nil for any other write.
func opOf(w *kvpb.GenericWrite) []byte {
	if w.GetOp() != uint32(command.Collection) {
		return nil
	}
	return w.Value
}
