package commands

import (
	"errors"
	"fmt"
	"strings"

	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/shard/collection"
)

// ErrMaxClients is the start of the error reply with which a connection is refused, as in Redis.
const ErrMaxClients = "ERR max number of clients reached"

// These error texts are the same as in Redis, because clients match on them.
const (
	errWrongType    = collection.WrongTypeText
	ErrNoAuth       = "NOAUTH Authentication required."
	errDBIndex      = "ERR DB index is out of range"
	ErrSyntax       = "ERR syntax error"
	ErrNotInteger   = "ERR value is not an integer or out of range"
	errNotFloat     = "ERR value is not a valid float"
	errOffset       = "ERR offset is out of range"
	errStringTooBig = "ERR string exceeds maximum allowed size (proto-max-bulk-len)"
	errOverflow     = "ERR increment or decrement would overflow"
	errNaN          = "ERR increment would produce NaN or Infinity"
)

func ErrArity(name string) string {
	return "ERR wrong number of arguments for '" + name + "' command"
}

func errExpireTime(name string) string {
	return "ERR invalid expire time in '" + name + "' command"
}

// Plain returns an error reply that names no limit, or nil for "".
func Plain(text string) error {
	if text == "" {
		return nil
	}
	return errors.New(text)
}

// ErrorOf returns the Redis error reply for a failure, with its limit. It returns nil for nil.
func ErrorOf(d *kvpb.ErrorDetail) error {
	if d == nil {
		return nil
	}
	return limitOf(d).Wrap(errors.New(textOf(d)))
}

func limitOf(d *kvpb.ErrorDetail) redislimit.Limit {
	switch {
	case d.Kind != kvpb.Kind_KIND_REFUSED:
		return ""
	case d.Limit != "":
		return redislimit.Limit(d.Limit)
	case d.Reason == kvpb.Reason_REASON_TOO_LARGE:
		return redislimit.Other
	}
	return ""
}

func textOf(d *kvpb.ErrorDetail) string {
	// If the failure is not a refusal, the write may have taken effect. The reply must then begin with UNKNOWN,
	// because every other error prefix promises that nothing was written.
	if d.Kind != kvpb.Kind_KIND_REFUSED {
		return "UNKNOWN " + d.Message
	}
	if isWrongType(d) {
		return errWrongType
	}
	if isBitmapRefusal(d) {
		return errTooLongToRead.Error()
	}
	text := kvpb.RowOf(d.Reason).Redis
	if strings.Contains(text, " ") {
		return text // A text with a space is a complete Redis error and not just an error code, so append nothing.
	}
	return text + " " + d.Message
}

// isWrongType reports whether Redis would answer WRONGTYPE. It would not for a bitmap, which is a string there.
func isWrongType(d *kvpb.ErrorDetail) bool {
	return d.GetWrongType() && d.Reason != kvpb.Reason_REASON_TOO_LARGE
}

// Failure returns the first error in the responses, or nil if all requests have succeeded.
func Failure(responses []*kvpb.Response) *kvpb.ErrorDetail {
	for _, a := range responses {
		if d := a.GetError(); d != nil {
			return d
		}
	}
	return nil
}

// onSuccess returns a Reply that writes the first failure among the responses, and calls the given Reply only if
// nothing has failed. GET and SET check for failures themselves, to save the indirect call.
func onSuccess(r Reply) Reply {
	return func(w *wire.Writer, responses []*kvpb.Response) {
		if d := Failure(responses); d != nil {
			w.Refuse(ErrorOf(d))
			return
		}
		r(w, responses)
	}
}

// onReason returns a Reply that rewords one kind of error, to match Redis's text for a particular command. If the
// command has failed for the given reason, the Reply writes "text". Otherwise it calls r.
func onReason(reason kvpb.Reason, text string, r Reply) Reply {
	return func(w *wire.Writer, responses []*kvpb.Response) {
		if d := Failure(responses); d != nil && d.Reason == reason {
			w.Refuse(limitOf(d).Wrap(errors.New(text)))
			return
		}
		r(w, responses)
	}
}

// ReplyError returns the Redis error reply for any error.
func ReplyError(err error) error {
	if d := kvpb.DetailOf(err); d != nil {
		return ErrorOf(d)
	}
	return fmt.Errorf("ERR %w", err)
}

// Denial is like [ErrorOf], for the result of a check of permissions.
func Denial(d *kvpb.ErrorDetail) error {
	if d.GetReason() == kvpb.Reason_REASON_UNAUTHENTICATED {
		return errors.New(ErrNoAuth)
	}
	return ErrorOf(d)
}

// RefusalText is like [Denial], for a check that has no limit. It returns "" for nil.
func RefusalText(d *kvpb.ErrorDetail) string {
	if d == nil {
		return ""
	}
	return Denial(d).Error()
}

// Shown shortens a client's argument for an error message, as Redis does. It keeps at most the given number of bytes,
// and stops at the first zero byte.
func Shown(arg []byte, most int) string {
	s := string(arg[:min(len(arg), most)])
	s, _, _ = strings.Cut(s, "\x00")
	return s
}
