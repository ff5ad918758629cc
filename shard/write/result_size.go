package write

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
)

// A shard stores the results of writes, so that it can answer retries. Each write in a batch or Txn takes at least
// leastResultBytes there. An op on a collection takes this much plus the size of its reply.
const leastResultBytes = 6

// ResultCannotBeKept predicts whether a request's result would be too large to store. A shard must store each result,
// to answer retries. Without this early check, every replica would execute such a request and then roll it back
// (C12).
//
// The prediction uses only the request's arguments. It assumes that the comparisons of a Txn hold, and that no op
// fails.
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
