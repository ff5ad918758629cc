package collection

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/shard/collection/tree"
)

// Reason says why an op was refused.
type Reason uint8

const (
	// WrongType means that the key holds another type.
	WrongType Reason = iota + 1
	// TooLarge means that the op or its reply is too large, or that the op would take too much work.
	TooLarge
	// Invalid means that the op is malformed, whatever the key holds.
	Invalid
	// Loading means that the collection is incomplete, because it is still being restored or imported (C22).
	Loading
	// Failed means an ordinary command error that Redis would also return, such as an index out of range.
	Failed
)

// IsLimit reports whether the op was refused because of a restriction that Miruvor has and Redis does not.
func (r Reason) IsLimit() bool { return r == TooLarge || r == Loading }

// Refusal is the error with which an op is rejected. A rejected op changes nothing.
type Refusal struct {
	Reason Reason
	// Text is the error reply of the Redis protocol. It begins with a word in capitals.
	Text string
}

func (r *Refusal) Error() string { return r.Text }

// WrongTypeText is Redis's error for a command on a key of another type.
const WrongTypeText = "WRONGTYPE Operation against a key holding the wrong kind of value"

// LoadingText is the error text for an op on a collection whose restore or import has not finished.
const LoadingText = "ERR this key is being restored or imported: wait until that has finished, or delete the key"

var (
	errWrongType = &Refusal{WrongType, WrongTypeText}
	errLoading   = &Refusal{Loading, LoadingText}

	// These errors abort an op, and [call.refuse] explains them.
	errReplyFull  = errors.New("the reply is too large")
	errLongSearch = errors.New("the search is too long")
)

// These texts appear in the error message of an op that exceeds a limit. They tell the user what to do instead.
const (
	smallerReply = "ask for a smaller range or count, or use HSCAN, SSCAN or ZSCAN"
	smallerRange = "ask for a smaller range"
	fewerMembers = "name fewer members or fields in one command"
)

// refuse returns the result of an op that has ended with an error.
func (c *call) refuse(op *Op, limits *tree.Limits, err error) (Result, error) {
	long := false
	switch {
	case errors.Is(err, errLongSearch):
		long, err = true, tooLarge(redislimit.Work, "the command would work on more than %d bytes of a list; nothing was changed: send it alone",
			shortSearchWork.Get())
	case errors.Is(err, errReplyFull):
		long, err = true, replyTooLarge(c.reply.limit)
	case errors.Is(err, tree.ErrTooMuch):
		long, err = !op.Code.Writes(), tooMuchWork(limits, cmp.Or(table[op.Code].remedy, smallerReply))
	}
	result, err := refused(err, c.work())
	result.Long = long && c.short && op.Code.Type().IsCollection()
	return result, err
}

func replyTooLarge(limit int) error {
	remedy := smallerReply
	if limit != MaxReply && limit != MaxLargeReply {
		remedy += "; or raise --memory of the routers and stores"
	}
	return tooLarge(redislimit.Reply, "the reply would have more than %d bytes; nothing was changed: %s", limit, remedy)
}

func tooMuchWork(limits *tree.Limits, remedy string) error {
	return tooLarge(redislimit.Work, "the command would read more than %d records or work on more than %d bytes of the collection; nothing was changed: %s",
		limits.Reads, limits.Work, remedy)
}

// failed returns the error for a command that Redis would reject too. The text must begin with Redis's error code,
// such as ERR or NOGROUP.
func failed(text string) error { return &Refusal{Failed, text} }

func invalid(format string, args ...any) error {
	return &Refusal{Invalid, "ERR " + fmt.Sprintf(format, args...)}
}

func tooLarge(limit redislimit.Limit, format string, args ...any) error {
	return limit.Wrap(&Refusal{TooLarge, "ERR " + fmt.Sprintf(format, args...)})
}

// ErrorReply returns the reply of an op that has ended with the given error. If a restriction of Miruvor has caused it,
// a suffix follows the text: the [Reason] in one byte, and the name of the limit, if any. Older routers ignore it (L15).
func ErrorReply(err error) Reply {
	var b Builder
	b.Error(err.Error())
	if limit := redislimit.Of(err); limit != "" {
		return append(append(b.Reply(), byte(TooLarge)), limit...)
	}
	if ReasonOf(err) == Loading {
		return append(b.Reply(), byte(Loading))
	}
	return b.Reply()
}

// Err is the inverse of [ErrorReply]. It returns nil unless the reply is an error. A reason that no suffix gives
// is [Failed].
func (r Reply) Err() error {
	v, suffix := r.Next()
	if v.Kind != KindError {
		return nil
	}
	text := string(v.Bytes)
	if len(suffix) > 0 {
		return redislimit.Limit(suffix[1:]).Wrap(&Refusal{Reason(suffix[0]), text})
	}
	if text == LoadingText { // as a shard below past.NamedLimits replies
		return errLoading
	}
	return failed(text)
}

// ReasonOf returns the reason of a [Refusal], and zero for any other error.
func ReasonOf(err error) Reason {
	if refusal, ok := errors.AsType[*Refusal](err); ok {
		return refusal.Reason
	}
	return 0
}

// withoutSuffix returns the reply as a shard below past.NamedLimits gives it.
func (r Reply) withoutSuffix() Reply {
	if len(r) == 0 || Kind(r[0]) != KindError {
		return r
	}
	_, suffix := r.Next()
	return r[:len(r)-len(suffix)]
}
