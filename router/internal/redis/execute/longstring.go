package execute

import (
	"strings"

	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/write"
)

// DoLong runs a request again that a store has refused for a long string, and waits for the response (C44). A get
// becomes a long read, which writers cannot disturb. A write or a Txn becomes a job.
func (e *Executor) DoLong(c *Client, r *kvpb.Request) *kvpb.Response {
	get, txn := r.GetGet(), r.GetTxn()
	switch {
	case get != nil && len(get.Op) == 0:
		return asValue(e.DoLong(c, write.OpRead(get.Key, collection.WholeString)))
	case get == nil && txn == nil:
		txn = &kvpb.TxnRequest{NonAtomic: true, ThenOps: []*kvpb.TxnOp{write.ToTxn(r)}}
		response := e.DoLong(c, &kvpb.Request{Call: &kvpb.Request_Txn{Txn: txn}})
		if response.GetError() != nil {
			return response
		}
		return write.FromTxn(response.GetTxn().Answers[0])
	}
	responses := make(chan *kvpb.Response, 1)
	x := e.newExecution(c, Request{Request: r, Respond: func(response *kvpb.Response) { responses <- response }})
	x.extendDeadline()
	x.strategy = longRead
	if txn != nil {
		x.strategy, x.mayReadMuch = onlyQueued, !write.TxnWrites(txn)
	}
	x.run()
	return <-responses
}

// asValue converts the response to [collection.WholeString] into that of a plain get. The key may hold anything by now.
func asValue(response *kvpb.Response) *kvpb.Response {
	reply, d := write.ReplyOf(response)
	if d != nil {
		return kvpb.ErrorResponse(d)
	}
	got := response.GetGet()
	switch err := reply.Err(); {
	case err == nil:
		got.IsReply, got.Type, got.Value = false, kvpb.ValueType_VALUE_TYPE_STRING, reply.Decode().Bytes
		got.Length = uint64(len(got.Value))
		return response
	case redislimit.Of(err) != "":
		return kvpb.ErrorResponse(redislimit.Of(err).Detail("%s", strings.TrimPrefix(err.Error(), "ERR ")))
	}
	return kvpb.ErrorResponse(write.NoValue(got.Type))
}
