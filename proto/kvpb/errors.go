package kvpb

import (
	"errors"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Detail builds an ErrorDetail from a reason and a formatted message. It derives the field Kind from the reason, and
// leaves Shard, Store and Term for the caller to set. The message should tell a user what happened, where, and what
// to do.
func Detail(r Reason, format string, args ...any) *ErrorDetail {
	return &ErrorDetail{Kind: RowOf(r).Kind, Reason: r, Message: fmt.Sprintf(format, args...)}
}

// Error turns d into a Go error. If a gRPC handler returns that error, the client gets the status code for d.Reason,
// with d attached. DetailOf extracts d again, on the server or on the client.
func Error(d *ErrorDetail) error { return &failure{d} }

// Errorf is short for Error(Detail(...)), for failures that need only a reason and a message.
func Errorf(r Reason, format string, args ...any) error {
	return Error(Detail(r, format, args...))
}

// ErrorResponse returns the response of a request that failed.
func ErrorResponse(d *ErrorDetail) *Response {
	return &Response{Answer: &Response_Error{Error: d}}
}

// IsOutcome reports whether an error is the result of executing a write, such as an overflow in an increment.
//
// This matters when a write with an unknown outcome is retried, and the retry is refused (R36):
//   - If IsOutcome is true, the refusal is the write's final result.
//   - If it is false, the retry had no effect, but the first attempt may have been applied.
func (r Reason) IsOutcome() bool {
	switch r {
	case Reason_REASON_NOT_AN_INTEGER, Reason_REASON_NOT_A_NUMBER, Reason_REASON_OVERFLOW, Reason_REASON_TOO_LARGE:
		return true
	}
	return false
}

// IsOutcome reports whether the command was executed, and this error is its final result. Examples are an overflow
// and a key of the wrong type. The receiver may be nil.
func (d *ErrorDetail) IsOutcome() bool { return d.GetReason().IsOutcome() || d.GetWrongType() }

// ShedRetryMs is the lowest RetryAfterMs with which a BUSY error signals that a store is shedding load. Routers pass
// such an error to the client without retrying.
const ShedRetryMs = 1000

// IsShed reports whether the error means that a store is shedding load: it has more requests of this kind than it can
// serve soon. A router returns this error to the client at once, because retries would only hide the overload until
// the deadline.
func (d *ErrorDetail) IsShed() bool {
	return d.GetReason() == Reason_REASON_BUSY && d.GetRetryAfterMs() >= ShedRetryMs
}

// DetailOf returns the ErrorDetail in an error or in its gRPC status. If there is none, it returns nil, and the
// caller must decide whether the call may have taken effect.
func DetailOf(err error) *ErrorDetail {
	if own := (*failure)(nil); errors.As(err, &own) {
		return own.detail
	}
	st, ok := status.FromError(err)
	if !ok {
		return nil
	}
	for _, d := range st.Details() {
		if detail, ok := d.(*ErrorDetail); ok {
			return detail
		}
	}
	return nil
}

// failure is an error that carries an ErrorDetail. The detail is encoded only when gRPC sends the error.
type failure struct{ detail *ErrorDetail }

// Error returns the kind, the reason and the message as one string, such as "refused NO_QUORUM: shard 17 has no
// leader".
func (f *failure) Error() string {
	return fmt.Sprintf("%s %s: %s", f.detail.Kind.Word(), RowOf(f.detail.Reason).Name(), f.detail.Message)
}

// GRPCStatus returns the status that the gRPC server sends for this error, with the ErrorDetail attached.
func (f *failure) GRPCStatus() *status.Status {
	st, err := status.New(RowOf(f.detail.Reason).Code, f.Error()).WithDetails(f.detail)
	if err != nil {
		return status.New(codes.Internal, f.Error())
	}
	return st
}

// Word returns the name of the error kind for messages, such as "refused".
func (k Kind) Word() string {
	switch k {
	case Kind_KIND_REFUSED:
		return "refused"
	case Kind_KIND_FAULT:
		return "fault"
	default:
		return "unknown"
	}
}
