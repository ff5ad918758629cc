package client

import "github.com/miruvor/miruvor/proto/kvpb"

// request converts the op to a standalone request.
func (o Op) request() *kvpb.Request {
	switch is := o.write.Is.(type) {
	case *kvpb.Write_Put:
		return &kvpb.Request{Call: &kvpb.Request_Put{Put: is.Put}}
	case *kvpb.Write_Delete:
		return &kvpb.Request{Call: &kvpb.Request_Delete{Delete: is.Delete}}
	case *kvpb.Write_Increment:
		return &kvpb.Request{Call: &kvpb.Request_Increment{Increment: is.Increment}}
	case *kvpb.Write_IncrementFloat:
		return &kvpb.Request{Call: &kvpb.Request_IncrementFloat{IncrementFloat: is.IncrementFloat}}
	case *kvpb.Write_Append:
		return &kvpb.Request{Call: &kvpb.Request_Append{Append: is.Append}}
	case *kvpb.Write_SetRange:
		return &kvpb.Request{Call: &kvpb.Request_SetRange{SetRange: is.SetRange}}
	}
	return &kvpb.Request{Call: &kvpb.Request_Expire{Expire: o.write.GetExpire()}}
}

// answerOf converts the response of a single write into the form that an answer has within a batch.
func answerOf(r *kvpb.Response) *kvpb.WriteAnswer {
	switch is := r.Answer.(type) {
	case *kvpb.Response_Put:
		return &kvpb.WriteAnswer{Is: &kvpb.WriteAnswer_Put{Put: is.Put}}
	case *kvpb.Response_Delete:
		return &kvpb.WriteAnswer{Is: &kvpb.WriteAnswer_Delete{Delete: is.Delete}}
	case *kvpb.Response_Increment:
		return &kvpb.WriteAnswer{Is: &kvpb.WriteAnswer_Increment{Increment: is.Increment}}
	case *kvpb.Response_IncrementFloat:
		return &kvpb.WriteAnswer{Is: &kvpb.WriteAnswer_IncrementFloat{IncrementFloat: is.IncrementFloat}}
	case *kvpb.Response_Append:
		return &kvpb.WriteAnswer{Is: &kvpb.WriteAnswer_Append{Append: is.Append}}
	case *kvpb.Response_SetRange:
		return &kvpb.WriteAnswer{Is: &kvpb.WriteAnswer_SetRange{SetRange: is.SetRange}}
	}
	return &kvpb.WriteAnswer{Is: &kvpb.WriteAnswer_Expire{Expire: r.GetExpire()}}
}

func writeOf(a *kvpb.WriteAnswer) Write {
	switch is := a.Is.(type) {
	case *kvpb.WriteAnswer_Put:
		return outcome(is.Put)
	case *kvpb.WriteAnswer_Delete:
		return Write{Applied: is.Delete.Applied, Existed: is.Delete.Existed, Previous: previous(is.Delete.Previous)}
	case *kvpb.WriteAnswer_Increment:
		w := outcome(is.Increment)
		w.Sum = is.Increment.Value
		return w
	case *kvpb.WriteAnswer_IncrementFloat:
		w := outcome(is.IncrementFloat)
		w.SumText = is.IncrementFloat.Value
		return w
	case *kvpb.WriteAnswer_Append:
		w := outcome(is.Append)
		w.Length = is.Append.Length
		return w
	case *kvpb.WriteAnswer_SetRange:
		w := outcome(is.SetRange)
		w.Length = is.SetRange.Length
		return w
	case *kvpb.WriteAnswer_Expire:
		w := outcome(is.Expire)
		w.Existed = is.Expire.Existed
		return w
	}
	return Write{}
}

// written is the common interface of most write responses.
type written interface {
	GetApplied() bool
	GetVersion() uint64
	GetExpiryMs() uint64
	GetPrevious() *kvpb.Record
}

func outcome(a written) Write {
	return Write{Applied: a.GetApplied(), Version: a.GetVersion(), Expiry: timeOf(a.GetExpiryMs()), Previous: previous(a.GetPrevious())}
}
