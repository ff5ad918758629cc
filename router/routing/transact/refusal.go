package transact

import "github.com/miruvor/miruvor/proto/kvpb"

// Refusal says why a request has had no effect, so that its caller may try another way.
type Refusal uint8

const (
	// NotRefused means that the request has succeeded, or may have.
	NotRefused Refusal = iota
	// LockedOut means that the request gave up because other transactions held locks on its keys (X18).
	LockedOut
	// ResultNotKept means that a shard could not store the request's result, which a retry would need (C12).
	ResultNotKept
	// Unavailable means that a shard's feature level is too low for transactions over arbitrary keys (X13).
	Unavailable
	// Unimplemented, CrossShard, TooLarge and Busy stand for the reasons of the same names.
	Unimplemented
	CrossShard
	TooLarge
	Busy
	// NotAllowed means that an argument is invalid, or that permissions, quotas or the cluster's mode forbid the request.
	NotAllowed
	// OtherRefusal stands for all other reasons.
	OtherRefusal
)

// Refusal classifies the result. It returns NotRefused for any error whose kind is not "refused", whatever its
// reason. After such an error the request may have committed, so no part of it may run again (X10).
func (r Result) Refusal() Refusal {
	switch d := r.Response.GetError(); {
	case d.GetKind() != kvpb.Kind_KIND_REFUSED:
		return NotRefused
	case r.Unavailable:
		return Unavailable
	case d.ResultNotKept:
		return ResultNotKept
	case d.Reason == kvpb.Reason_REASON_BUSY && r.Conflict != nil:
		return LockedOut
	case d.Reason == kvpb.Reason_REASON_BUSY:
		return Busy
	case d.Reason == kvpb.Reason_REASON_UNIMPLEMENTED:
		return Unimplemented
	case d.Reason == kvpb.Reason_REASON_CROSS_SHARD:
		return CrossShard
	case d.Reason == kvpb.Reason_REASON_TOO_LARGE:
		return TooLarge
	case d.Reason == kvpb.Reason_REASON_INVALID_ARGUMENT, d.Reason == kvpb.Reason_REASON_PERMISSION_DENIED, d.Reason == kvpb.Reason_REASON_QUOTA_EXCEEDED,
		d.Reason == kvpb.Reason_REASON_READ_ONLY:
		return NotAllowed
	}
	return OtherRefusal
}
