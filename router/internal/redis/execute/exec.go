package execute

import (
	"cmp"
	"slices"
	"strings"

	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/optimistic"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/write"
)

// This file runs the Txn of an EXEC, or of a command such as MSET, that has met a limit of a store (X31).
//
// Any GET or INCR may find a bitmap, so the router cannot foresee every limit. It asks the stores to refuse such a Txn
// as a whole, which costs an ordinary EXEC nothing. The Txn then runs as a job, whose limits are higher. If it meets
// one of those too, it is discarded.

// readMetLimit replaces the response to an EXEC without writes, if [ReadMetLimit] holds. It leads to a job.
var readMetLimit = kvpb.ErrorResponse(redislimit.Reply.Detail("a read of the transaction has met a limit; nothing was written: try again"))

// discarded is the error of an EXEC that has both met a limit and had an effect in its job. No strategy follows it.
type discarded struct{ error }

func (e discarded) Unwrap() error { return e.error }

// ReadMetLimit reports whether a limit has refused one of the reads in the response to a Txn. A Txn without writes may
// be served by fetches, which ignore TxnRequest.StopAtLimit.
func ReadMetLimit(response *kvpb.Response) bool {
	return slices.ContainsFunc(response.GetTxn().GetAnswers(), func(a *kvpb.TxnAnswer) bool { return a.GetWrite() == nil && limitMetBy(a) != nil })
}

// limitMetBy returns the error of an operation that a limit has refused, or nil.
func limitMetBy(a *kvpb.TxnAnswer) *kvpb.ErrorDetail {
	if d := a.GetError(); d.GetReason() == kvpb.Reason_REASON_TOO_LARGE {
		return d
	}
	reply := collection.Reply(a.GetWrite().GetGeneric().GetText())
	if got := a.GetGet(); got.GetIsReply() {
		reply = got.Value
	}
	if !isErrorReply(reply) || !collection.ReasonOf(reply.Err()).IsLimit() {
		return nil
	}
	return redislimit.Of(reply.Err()).Detail("%s", strings.TrimPrefix(reply.Err().Error(), "ERR "))
}

// runsEachOperation reports whether the command is a Txn that may use [execution.runEach] once it has met a limit.
func (x *execution) runsEachOperation() bool { return x.exec || x.atomic != nil }

// runEach runs a Txn in a job one operation at a time, because each then has the limits of a job.
func (x *execution) runEach(tx *optimistic.Tx, txn *kvpb.TxnRequest) (*kvpb.Response, error) {
	unchanged, err := tx.Holds(txn.Compare)
	result := &kvpb.TxnResponse{Succeeded: unchanged, Applied: true}
	memory, held := x.executor.config.Budget, 0
	defer func() { memory.Release(held) }()
	var refusal *kvpb.ErrorDetail
	for i := 0; unchanged && i < len(txn.ThenOps); i++ {
		answer, err := runOp(tx, txn.ThenOps[i])
		if err != nil {
			return nil, err
		}
		refusal = cmp.Or(refusal, limitMetBy(answer))
		if d := answer.GetError(); refusal == nil && d != nil && tx.OpRefusal().IsLimit() { // an edit of a bitmap that is being loaded
			refusal = redislimit.Limit(d.Limit).Detail("%s", d.Message)
		}
		if refusal != nil && (x.publishes || tx.Wrote()) {
			return nil, discarded{kvpb.Error(refusal)}
		}
		size := answer.SizeVT()
		if limit := min(memory.Largest(), collection.MaxLargeReply); held+size > limit {
			return nil, kvpb.Error(redislimit.Reply.Detail("the transaction would return more than %d bytes: read less at once", limit))
		}
		if !memory.TryAcquire(size) {
			return nil, tx.NoMemory(held + size)
		}
		held += size
		result.Answers = append(result.Answers, answer)
	}
	return &kvpb.Response{Answer: &kvpb.Response_Txn{Txn: result}}, err
}

// runOp runs one operation of a Txn that has the flag NonAtomic, as the request that a script would make.
func runOp(tx *optimistic.Tx, op *kvpb.TxnOp) (*kvpb.TxnAnswer, error) {
	request := &kvpb.Request{Call: &kvpb.Request_Get{Get: op.GetGet()}}
	if op.GetGet() == nil {
		request = new(write.Of(op.GetWrite())).Request()
	}
	switch response, err := tx.Do(request); {
	case err != nil:
		return nil, err
	case response.GetError() != nil:
		return &kvpb.TxnAnswer{Is: &kvpb.TxnAnswer_Error{Error: response.GetError()}}, nil
	case op.GetGet() != nil:
		return &kvpb.TxnAnswer{Is: &kvpb.TxnAnswer_Get{Get: response.GetGet()}}, nil
	default:
		return &kvpb.TxnAnswer{Is: &kvpb.TxnAnswer_Write{Write: new(write.ResultOf(response)).BatchItem()}}, nil
	}
}
