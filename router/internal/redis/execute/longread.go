package execute

import (
	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

// These refusals lead to a job.
var (
	listChanged = kvpb.ErrorResponse(kvpb.Detail(kvpb.Reason_REASON_BUSY, "the list changed during the search; nothing was written: try again"))
	manyMatches = kvpb.ErrorResponse(redislimit.Work.Detail("the value has too many matches; nothing was written: give a count"))
)

var noMemory = kvpb.Detail(kvpb.Reason_REASON_BUSY, "other commands and replies fill the router's memory: try again, or raise its --memory")

// readLong runs an op as a long read, and waits for the whole reply (C34).
func (x *execution) readLong(key, op []byte) *kvpb.Response {
	config, held := &x.executor.config, 0
	x.extendDeadline()
	x.longReads++
	// The connection reserves the memory again when it gets the response.
	defer func() { config.Budget.Release(held) }()
	reserve := func(bytes int) *kvpb.ErrorDetail {
		if config.Budget.TryAcquire(bytes) {
			held = bytes
			return nil
		}
		x.longReads = maxLongReads // building the reply again at once would only waste the store's time
		return noMemory
	}
	return write.LongRead{Key: key, Ops: [][]byte{op}, MaxReplyBytes: config.Budget.Largest(), Send: x.awaitPart, Reserve: reserve}.Run()
}

// awaitPart sends one request of a long read. The user's quota pays for all parts, but can refuse only the first.
// Otherwise a reply above the quota of one second would never complete.
func (x *execution) awaitPart(r *kvpb.Request) *kvpb.Response {
	ctx, further := x.client.Context, collection.CodeOf(r.GetGet().Op) == collection.NextPart
	if further {
		ctx = guard.Trusted(ctx)
	}
	responses := make(chan *kvpb.Response, 1)
	x.executor.config.Store.StartUntil(ctx, r, x.deadline, func(response *kvpb.Response) { responses <- response })
	response := <-responses
	if further {
		x.executor.config.Sample(x.client.Caller, r, response, 0)
	}
	if further && x.client.Caller.Metered() {
		x.client.Caller.ChargeResponse(response.SizeVT())
	}
	return response
}

// locate runs an LREM or LINSERT whose search is too long for the log (C35).
func (x *execution) locate() {
	w := x.request.GetGeneric()
	op, _ := collection.ParseOp(w.Value) // a shard has accepted it
	response := x.readLong(w.Key, collection.AppendOp(nil, new(op.Locator())))
	reply, d := write.ReplyOf(response)
	if d != nil {
		x.handleResponse(kvpb.ErrorResponse(d))
		return
	}
	list, matches := response.GetGet(), reply.Decode()
	if matches.Kind == collection.KindError || len(matches.Bytes) == 0 {
		x.finish(unchanged(op.Code, list, reply))
		return
	}
	if len(matches.Bytes) > maxLocatedBytes {
		x.handleResponse(manyMatches)
		return
	}
	request := write.OpWrite(w.Key, collection.AppendOp(nil, new(op.Located(matches.Bytes))), 0)
	request.GetGeneric().Condition = &kvpb.Condition{Is: &kvpb.Condition_Version{Version: list.Version}}
	x.executor.config.Store.StartUntil(x.client.Context, request, x.deadline, func(r *kvpb.Response) {
		if r.GetError() == nil && len(r.GetGeneric().GetText()) == 0 {
			r = listChanged
		}
		x.handleResponse(r)
	})
}

// unchanged returns the response to a search that has failed or found nothing. Such a command takes effect at the
// moment of its read.
func unchanged(code collection.Code, list *kvpb.GetResponse, reply collection.Reply) *kvpb.Response {
	var b collection.Builder
	if code == collection.LInsert && list.Found {
		b.Int(-1)
	} else {
		b.Int(0)
	}
	failed := reply.Err() != nil
	if !failed {
		reply = b.Reply()
	}
	result := write.Result{Op: command.Collection, Applied: !failed, Existed: list.Found, Version: list.Version, ExpiryMs: list.ExpiryMs, Text: string(reply)}
	return result.Response()
}
