package transact

import "github.com/miruvor/miruvor/proto/kvpb"

// Refusal classifies why a request was rejected without taking effect. Callers use it to choose a fallback.
type Refusal uint8

const (
	// NotRefused means that the request has succeeded, or may have.
	NotRefused Refusal = iota
	// LockedOut means that the request gave up because other transactions held locks on its keys (X18).
	LockedOut
	// ResultNotKept means that a shard has refused the request because it could not store the result. A shard needs
	// the stored result to answer retries (C12). It also stands for an op that needs a long read (C34).
	ResultNotKept
	// These values correspond to the kvpb error reasons UNIMPLEMENTED, TOO_LARGE and BUSY.
	Unimplemented
	TooLarge
	Busy
	// NotAllowed means that an argument is invalid, that permissions or quotas forbid the request, or that the
	// cluster is read-only.
	NotAllowed
	// OtherRefusal stands for all other reasons.
	OtherRefusal
)

// Refusal returns why the request was refused. NotRefused means either success or another kind of error. Even after
// an error, a request with NotRefused may have committed, so the caller must not repeat any part of it (X10).
func (r Result) Refusal() Refusal {
	switch d := r.Response.GetError(); {
	case d.GetKind() != kvpb.Kind_KIND_REFUSED:
		return NotRefused
	case d.ResultNotKept:
		return ResultNotKept
	case d.Reason == kvpb.Reason_REASON_BUSY && r.Conflict != nil:
		return LockedOut
	case d.Reason == kvpb.Reason_REASON_BUSY:
		return Busy
	case d.Reason == kvpb.Reason_REASON_UNIMPLEMENTED:
		return Unimplemented
	case d.Reason == kvpb.Reason_REASON_TOO_LARGE:
		return TooLarge
	case d.Reason == kvpb.Reason_REASON_INVALID_ARGUMENT, d.Reason == kvpb.Reason_REASON_PERMISSION_DENIED, d.Reason == kvpb.Reason_REASON_QUOTA_EXCEEDED,
		d.Reason == kvpb.Reason_REASON_READ_ONLY:
		return NotAllowed
	}
	return OtherRefusal
}
