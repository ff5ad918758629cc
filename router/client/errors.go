package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// The kinds of error. Every error of a call matches one of them with errors.Is.
var (
	// ErrRefused means that the call had no effect.
	ErrRefused = errors.New("refused")
	// ErrUnknown means that the write may or may not have taken effect.
	ErrUnknown = errors.New("unknown outcome")
	// ErrFault means that a store had a disk error or an internal error. A write may have taken effect.
	ErrFault = errors.New("fault")
)

// ErrTemporary means that a call had no effect and may succeed later, as after BUSY or NO_QUORUM. Such an error also
// matches [ErrRefused]. It is safe to repeat the call, after [Error.RetryAfter] or another pause.
var ErrTemporary = errors.New("temporarily refused")

// ErrPartial means that some operations of a batch or [Txn] have failed, and others may have taken effect. The call
// also returns the outcome of each. Such an error matches [ErrUnknown] or [ErrFault] too, so do not repeat the call as
// a whole.
var ErrPartial = errors.New("partly failed")

// Error describes a failed call. docs/reference/errors.md lists the reasons.
type Error struct {
	Kind    kvpb.Kind
	Reason  kvpb.Reason
	Message string // human-readable cause and remedy
	// Shard, Store and Term locate the failure; zero means unknown.
	Shard, Store, Term uint64
	// RetryAfter is the suggested delay after BUSY.
	RetryAfter time.Duration
	// WrongType is true if the key holds a different type than the call needs. The field Reason is then
	// INVALID_ARGUMENT.
	WrongType bool

	nowMs uint64 // the store's time; set if the reason is CLOCK_SKEW or SESSION_EXPIRED
	cause error  // the underlying error, such as context.Canceled

	also error // ErrConflict, ErrConditionFailed or ErrPartial, if the error matches that too

	tokenReplaced bool // set if the authentication token was refused, and a retry would send a new one
}

// Error returns the kind, the reason and the message as one string.
func (e *Error) Error() string {
	return fmt.Sprintf("%s %s: %s", e.Kind.Word(), kvpb.RowOf(e.Reason).Name(), e.Message)
}

// Is lets errors.Is match e against ErrRefused, ErrUnknown, ErrFault, ErrTemporary, ErrHistoryGone, ErrCutLost,
// ErrWrongType, ErrConflict, ErrConditionFailed and ErrPartial.
func (e *Error) Is(target error) bool {
	if target == ErrPartial {
		return e.also == ErrPartial
	}
	switch e.Kind {
	case kvpb.Kind_KIND_REFUSED:
		return target == ErrRefused || (target == ErrTemporary && e.mayPass()) || (target == ErrWrongType && e.WrongType) ||
			(target == ErrHistoryGone && e.Reason == kvpb.Reason_REASON_HISTORY_GONE) ||
			(target == ErrCutLost && e.Reason == kvpb.Reason_REASON_CUT_LOST) || (e.also != nil && target == e.also)
	case kvpb.Kind_KIND_FAULT:
		return target == ErrFault
	default:
		return target == ErrUnknown
	}
}

// mayPass reports whether the cause of the error can go away by itself. It is false if the call was canceled or the
// client was closed.
func (e *Error) mayPass() bool {
	return kvpb.RowOf(e.Reason).Retry != kvpb.NoRetry && !errors.Is(e.cause, context.Canceled) && !errors.Is(e.cause, callstream.ErrClosed)
}

// Unwrap returns the underlying cause, such as the context's error.
func (e *Error) Unwrap() error { return e.cause }

func fromDetail(d *kvpb.ErrorDetail) *Error {
	return &Error{
		Kind: d.Kind, Reason: d.Reason, Message: d.Message, WrongType: d.WrongType,
		Shard: d.Shard, Store: d.Store, Term: d.Term,
		RetryAfter: time.Duration(d.RetryAfterMs) * time.Millisecond, nowMs: d.NowMs,
	}
}

func failure(cause error, r kvpb.Reason, format string, args ...any) *Error {
	e := fromDetail(kvpb.Detail(r, format, args...))
	e.cause = cause
	return e
}

func invalid(message string) *Error {
	return failure(nil, kvpb.Reason_REASON_INVALID_ARGUMENT, "%s", message)
}

// partial returns the error of a call in which one operation has failed with the cause, while others may have taken
// effect. It is no refusal, which would say that nothing was written.
func partial(cause *Error, format string, args ...any) *Error {
	e := *cause
	e.Message = fmt.Sprintf(format, args...) + ": " + cause.Message
	e.also = ErrPartial
	if e.Kind == kvpb.Kind_KIND_REFUSED {
		e.Kind = kvpb.Kind_KIND_UNKNOWN
	}
	return &e
}

func conditionFailed(message string) *Error {
	e := invalid(message)
	e.also = ErrConditionFailed
	return e
}
