package collection

import "fmt"

// Reason says why an op was refused.
type Reason uint8

const (
	// WrongType means that the key holds another type.
	WrongType Reason = iota + 1
	// TooLarge means that the op, its work or its reply exceeds a limit.
	TooLarge
	// Invalid means that the op is malformed, whatever the key holds.
	Invalid
	// Loading means that the key is being restored or imported, and has not received its last piece (C22).
	Loading
	// Failed is an error that Redis has too, such as an index out of range.
	Failed
)

// IsLimit reports whether the refusal is specific to Miruvor, so that Redis would have run the op.
func (r Reason) IsLimit() bool { return r == TooLarge || r == Loading }

// Refusal is the error of an op that changes nothing.
type Refusal struct {
	Reason Reason
	// Text is the error reply of the Redis protocol. It begins with a word in capitals.
	Text string
}

func (r *Refusal) Error() string { return r.Text }

// WrongTypeText is Redis's error for a command on a key of another type.
const WrongTypeText = "WRONGTYPE Operation against a key holding the wrong kind of value"

// LoadingText is the error of an op on a key that has not received its last piece.
const LoadingText = "ERR this key is being restored or imported: wait until that has finished, or delete the key"

var (
	errWrongType = &Refusal{WrongType, WrongTypeText}
	errLoading   = &Refusal{Loading, LoadingText}

	errReplyTooLarge = tooLarge("the reply would have more than %d bytes; nothing was changed: %s", MaxReply, smallerReply)
)

// Remedies for an op that exceeds a limit.
const (
	smallerReply = "ask for a smaller range or count, or use HSCAN, SSCAN or ZSCAN"
	smallerRange = "ask for a smaller range"
	fewerMembers = "name fewer members or fields in one command"
)

func tooMuchWork(remedy string) error {
	return tooLarge("the command would read more than %d records or work on more than %d bytes of the collection; nothing was changed: %s",
		MaxNodes, MaxWork, remedy)
}

// failed returns an error that Redis has too. The text includes the first word, such as ERR, because that word
// varies.
func failed(text string) error { return &Refusal{Failed, text} }

func invalid(format string, args ...any) error {
	return &Refusal{Invalid, "ERR " + fmt.Sprintf(format, args...)}
}

func tooLarge(format string, args ...any) error {
	return &Refusal{TooLarge, "ERR " + fmt.Sprintf(format, args...)}
}
