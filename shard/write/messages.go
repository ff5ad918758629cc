package write

import (
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
)

// This file converts writes and their results to and from protobuf messages, alone or in a batch. The seven
// operations of feature level 1, such as put and delete, each have their own request and response message. All later
// operations share kvpb.GenericWrite and its response, so a new operation needs no change here.

// Call is a message that can hold one write: a *kvpb.Request, or a *kvpb.Write within a batch or transaction.
type Call interface {
	GetPut() *kvpb.PutRequest
	GetDelete() *kvpb.DeleteRequest
	GetIncrement() *kvpb.IncrementRequest
	GetIncrementFloat() *kvpb.IncrementFloatRequest
	GetAppend() *kvpb.AppendRequest
	GetSetRange() *kvpb.SetRangeRequest
	GetExpire() *kvpb.ExpireRequest
	GetGeneric() *kvpb.GenericWrite
}

// Of extracts the write from a request or a batch item. The result's Op is zero if the message holds no write that
// this build knows.
func Of(c Call) Write {
	if m := c.GetPut(); m != nil {
		return Write{source: m, Op: command.Put, Key: m.Key, Value: m.Value, Condition: m.Condition, Expiry: m.Expiry, ReturnPrevious: m.ReturnPrevious}
	}
	if m := c.GetDelete(); m != nil {
		return Write{source: m, Op: command.Delete, Key: m.Key, Condition: m.Condition, ReturnPrevious: m.ReturnPrevious}
	}
	if m := c.GetIncrement(); m != nil {
		return Write{source: m, Op: command.Increment, Key: m.Key, Number: m.Delta, Condition: m.Condition}
	}
	if m := c.GetIncrementFloat(); m != nil {
		return Write{source: m, Op: command.IncrementFloat, Key: m.Key, Value: []byte(m.Delta), Condition: m.Condition}
	}
	if m := c.GetAppend(); m != nil {
		return Write{source: m, Op: command.Append, Key: m.Key, Value: m.Value, Condition: m.Condition}
	}
	if m := c.GetSetRange(); m != nil {
		return Write{source: m, Op: command.SetRange, Key: m.Key, Value: m.Value, Number: int64(m.Offset), Condition: m.Condition}
	}
	if m := c.GetExpire(); m != nil {
		return Write{source: m, Op: command.Expire, Key: m.Key, When: m.When, Condition: m.Condition, Expiry: m.Expiry, ReturnPrevious: m.ReturnPrevious}
	}
	if m := c.GetGeneric(); m != nil {
		return Write{
			source: m, Op: genericOp(m.Op), Key: m.Key, Value: m.Value, Number: m.Number,
			Condition: m.Condition, Expiry: m.Expiry, ReturnPrevious: m.ReturnPrevious,
		}
	}
	return Write{}
}

func (w *Write) message() any {
	switch w.Op {
	case command.Put:
		return &kvpb.PutRequest{Key: w.Key, Value: w.Value, Condition: w.Condition, Expiry: w.Expiry, ReturnPrevious: w.ReturnPrevious}
	case command.Delete:
		return &kvpb.DeleteRequest{Key: w.Key, Condition: w.Condition, ReturnPrevious: w.ReturnPrevious}
	case command.Increment:
		return &kvpb.IncrementRequest{Key: w.Key, Delta: w.Number, Condition: w.Condition}
	case command.IncrementFloat:
		return &kvpb.IncrementFloatRequest{Key: w.Key, Delta: string(w.Value), Condition: w.Condition}
	case command.Append:
		return &kvpb.AppendRequest{Key: w.Key, Value: w.Value, Condition: w.Condition}
	case command.SetRange:
		return &kvpb.SetRangeRequest{Key: w.Key, Value: w.Value, Offset: uint64(w.Number), Condition: w.Condition}
	case command.Expire:
		return &kvpb.ExpireRequest{Key: w.Key, When: w.When, Condition: w.Condition, Expiry: w.Expiry, ReturnPrevious: w.ReturnPrevious}
	default:
		return &kvpb.GenericWrite{
			Op: uint32(w.Op), Key: w.Key, Value: w.Value, Number: w.Number,
			Condition: w.Condition, Expiry: w.Expiry, ReturnPrevious: w.ReturnPrevious,
		}
	}
}

// Request encodes the write as a standalone request, rather than as an item of a batch.
func (w *Write) Request() *kvpb.Request {
	out := &kvpb.Request{}
	switch m := w.message().(type) {
	case *kvpb.PutRequest:
		out.Call = &kvpb.Request_Put{Put: m}
	case *kvpb.DeleteRequest:
		out.Call = &kvpb.Request_Delete{Delete: m}
	case *kvpb.IncrementRequest:
		out.Call = &kvpb.Request_Increment{Increment: m}
	case *kvpb.IncrementFloatRequest:
		out.Call = &kvpb.Request_IncrementFloat{IncrementFloat: m}
	case *kvpb.AppendRequest:
		out.Call = &kvpb.Request_Append{Append: m}
	case *kvpb.SetRangeRequest:
		out.Call = &kvpb.Request_SetRange{SetRange: m}
	case *kvpb.ExpireRequest:
		out.Call = &kvpb.Request_Expire{Expire: m}
	case *kvpb.GenericWrite:
		out.Call = &kvpb.Request_Generic{Generic: m}
	}
	return out
}

// ToBatch converts a request with a single write into an item of a batch.
func ToBatch(r *kvpb.Request) *kvpb.Write {
	out := &kvpb.Write{}
	switch m := Of(r).source.(type) {
	case *kvpb.PutRequest:
		out.Is = &kvpb.Write_Put{Put: m}
	case *kvpb.DeleteRequest:
		out.Is = &kvpb.Write_Delete{Delete: m}
	case *kvpb.IncrementRequest:
		out.Is = &kvpb.Write_Increment{Increment: m}
	case *kvpb.IncrementFloatRequest:
		out.Is = &kvpb.Write_IncrementFloat{IncrementFloat: m}
	case *kvpb.AppendRequest:
		out.Is = &kvpb.Write_Append{Append: m}
	case *kvpb.SetRangeRequest:
		out.Is = &kvpb.Write_SetRange{SetRange: m}
	case *kvpb.ExpireRequest:
		out.Is = &kvpb.Write_Expire{Expire: m}
	case *kvpb.GenericWrite:
		out.Is = &kvpb.Write_Generic{Generic: m}
	}
	return out
}

// Answer is a message that can hold the result of one write: a *kvpb.Response, or a *kvpb.WriteAnswer within the
// response to a batch or transaction.
type Answer interface {
	GetPut() *kvpb.PutResponse
	GetDelete() *kvpb.DeleteResponse
	GetIncrement() *kvpb.IncrementResponse
	GetIncrementFloat() *kvpb.IncrementFloatResponse
	GetAppend() *kvpb.AppendResponse
	GetSetRange() *kvpb.SetRangeResponse
	GetExpire() *kvpb.ExpireResponse
	GetGeneric() *kvpb.GenericResult
}

// ResultOf extracts the result of a write from an answer. The result's Op is zero if the answer holds no result that
// this build knows.
func ResultOf(a Answer) Result {
	if m := a.GetPut(); m != nil {
		return Result{source: m, Op: command.Put, Applied: m.Applied, Version: m.Version, ExpiryMs: m.ExpiryMs, Previous: m.Previous}
	}
	if m := a.GetDelete(); m != nil {
		return Result{source: m, Op: command.Delete, Applied: m.Applied, Existed: m.Existed, Previous: m.Previous}
	}
	if m := a.GetIncrement(); m != nil {
		return Result{source: m, Op: command.Increment, Applied: m.Applied, Version: m.Version, ExpiryMs: m.ExpiryMs, Previous: m.Previous, Number: m.Value}
	}
	if m := a.GetIncrementFloat(); m != nil {
		return Result{source: m, Op: command.IncrementFloat, Applied: m.Applied, Version: m.Version, ExpiryMs: m.ExpiryMs, Previous: m.Previous, Text: m.Value}
	}
	if m := a.GetAppend(); m != nil {
		return Result{source: m, Op: command.Append, Applied: m.Applied, Version: m.Version, ExpiryMs: m.ExpiryMs, Previous: m.Previous, Number: int64(m.Length)}
	}
	if m := a.GetSetRange(); m != nil {
		return Result{
			source: m, Op: command.SetRange, Applied: m.Applied, Version: m.Version, ExpiryMs: m.ExpiryMs,
			Previous: m.Previous, Number: int64(m.Length),
		}
	}
	if m := a.GetExpire(); m != nil {
		return Result{source: m, Op: command.Expire, Applied: m.Applied, Version: m.Version, ExpiryMs: m.ExpiryMs, Previous: m.Previous, Existed: m.Existed}
	}
	if m := a.GetGeneric(); m != nil {
		return Result{
			source: m, Op: genericOp(m.Op), Applied: m.Applied, Version: m.Version, ExpiryMs: m.ExpiryMs,
			Previous: m.Previous, Existed: m.Existed, Number: m.Number, Text: string(m.Text),
		}
	}
	return Result{}
}

func (r *Result) message() any {
	switch r.Op {
	case command.Put:
		return &kvpb.PutResponse{Applied: r.Applied, Version: r.Version, ExpiryMs: r.ExpiryMs, Previous: r.Previous}
	case command.Delete:
		return &kvpb.DeleteResponse{Applied: r.Applied, Existed: r.Existed, Previous: r.Previous}
	case command.Increment:
		return &kvpb.IncrementResponse{Applied: r.Applied, Version: r.Version, ExpiryMs: r.ExpiryMs, Previous: r.Previous, Value: r.Number}
	case command.IncrementFloat:
		return &kvpb.IncrementFloatResponse{Applied: r.Applied, Version: r.Version, ExpiryMs: r.ExpiryMs, Previous: r.Previous, Value: r.Text}
	case command.Append:
		return &kvpb.AppendResponse{Applied: r.Applied, Version: r.Version, ExpiryMs: r.ExpiryMs, Previous: r.Previous, Length: uint64(r.Number)}
	case command.SetRange:
		return &kvpb.SetRangeResponse{Applied: r.Applied, Version: r.Version, ExpiryMs: r.ExpiryMs, Previous: r.Previous, Length: uint64(r.Number)}
	case command.Expire:
		return &kvpb.ExpireResponse{Applied: r.Applied, Version: r.Version, ExpiryMs: r.ExpiryMs, Previous: r.Previous, Existed: r.Existed}
	default:
		return &kvpb.GenericResult{
			Op: uint32(r.Op), Applied: r.Applied, Version: r.Version, ExpiryMs: r.ExpiryMs,
			Previous: r.Previous, Existed: r.Existed, Number: r.Number, Text: []byte(r.Text),
		}
	}
}

// Response encodes the result as a standalone response, rather than as an item in a batch's response.
func (r *Result) Response() *kvpb.Response { return response(r.message()) }

// FromBatch wraps one result from a batch as a response. If the argument holds no result, the response has no Answer.
func FromBatch(a *kvpb.WriteAnswer) *kvpb.Response { return response(ResultOf(a).source) }

func response(message any) *kvpb.Response {
	out := &kvpb.Response{}
	switch m := message.(type) {
	case *kvpb.PutResponse:
		out.Answer = &kvpb.Response_Put{Put: m}
	case *kvpb.DeleteResponse:
		out.Answer = &kvpb.Response_Delete{Delete: m}
	case *kvpb.IncrementResponse:
		out.Answer = &kvpb.Response_Increment{Increment: m}
	case *kvpb.IncrementFloatResponse:
		out.Answer = &kvpb.Response_IncrementFloat{IncrementFloat: m}
	case *kvpb.AppendResponse:
		out.Answer = &kvpb.Response_Append{Append: m}
	case *kvpb.SetRangeResponse:
		out.Answer = &kvpb.Response_SetRange{SetRange: m}
	case *kvpb.ExpireResponse:
		out.Answer = &kvpb.Response_Expire{Expire: m}
	case *kvpb.GenericResult:
		out.Answer = &kvpb.Response_Generic{Generic: m}
	}
	return out
}

// BatchItem encodes the result as part of a batch's response.
func (r *Result) BatchItem() *kvpb.WriteAnswer {
	out := &kvpb.WriteAnswer{}
	switch m := r.message().(type) {
	case *kvpb.PutResponse:
		out.Is = &kvpb.WriteAnswer_Put{Put: m}
	case *kvpb.DeleteResponse:
		out.Is = &kvpb.WriteAnswer_Delete{Delete: m}
	case *kvpb.IncrementResponse:
		out.Is = &kvpb.WriteAnswer_Increment{Increment: m}
	case *kvpb.IncrementFloatResponse:
		out.Is = &kvpb.WriteAnswer_IncrementFloat{IncrementFloat: m}
	case *kvpb.AppendResponse:
		out.Is = &kvpb.WriteAnswer_Append{Append: m}
	case *kvpb.SetRangeResponse:
		out.Is = &kvpb.WriteAnswer_SetRange{SetRange: m}
	case *kvpb.ExpireResponse:
		out.Is = &kvpb.WriteAnswer_Expire{Expire: m}
	case *kvpb.GenericResult:
		out.Is = &kvpb.WriteAnswer_Generic{Generic: m}
	}
	return out
}

// genericOp returns the command kind that a GenericWrite names. It returns zero for an unknown kind, for an internal
// kind such as RaiseLevel, and for a kind that has its own protobuf message.
func genericOp(op uint32) command.Kind {
	if kind := command.Kind(op); uint32(kind) == op && kind.IsWrite() && kind.Level() > level.First {
		return kind
	}
	return 0
}
