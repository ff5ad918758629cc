package resp

import (
	"fmt"
	"strings"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/collection"
)

// The texts that Redis uses. Clients compare them.
const (
	errWrongType    = collection.WrongTypeText
	errSyntax       = "ERR syntax error"
	errNotInteger   = "ERR value is not an integer or out of range"
	errNotFloat     = "ERR value is not a valid float"
	errOffset       = "ERR offset is out of range"
	errStringTooBig = "ERR string exceeds maximum allowed size (proto-max-bulk-len)"
	errOverflow     = "ERR increment or decrement would overflow"
	errNaN          = "ERR increment would produce NaN or Infinity"
	errDBIndex      = "ERR DB index is out of range"
	errMaxClients   = "ERR max number of clients reached"
	errNoCluster    = "ERR This instance has cluster support disabled"
)

// The texts of bounds that Redis does not have.
const (
	tooMuchHeld    = "this router's memory limit for commands and replies is reached: send or ask for less at once"
	errTooMuchHeld = "TRYAGAIN " + tooMuchHeld
	errLoading     = "LOADING this router has no routes yet: is a placement driver running?"
)

var (
	errEmptyKey        = fmt.Sprintf("ERR the key is empty: a key has 1 to %d bytes", maxKeyBytes)
	errKeyTooLong      = fmt.Sprintf("ERR the key has more than %d bytes, the maximum", maxKeyBytes)
	errValueTooBig     = fmt.Sprintf("ERR the value has more than %d bytes, the maximum", maxValueBytes)
	errCommandTooLarge = fmt.Sprintf("ERR the command has more than %d bytes, the maximum: send less at once", maxCommandBytes)
)

func errArity(name string) string {
	return "ERR wrong number of arguments for '" + name + "' command"
}

func errExpireTime(name string) string {
	return "ERR invalid expire time in '" + name + "' command"
}

// textOf is a failure in the words of the Redis protocol.
func textOf(d *kvpb.ErrorDetail) string {
	if d.Kind != kvpb.Kind_KIND_REFUSED { // whatever the reason, every other prefix promises that nothing was written
		return "UNKNOWN " + d.Message
	}
	if d.WrongType {
		return errWrongType
	}
	text := kvpb.RowOf(d.Reason).Redis
	if strings.Contains(text, " ") {
		return text // Redis has a text of its own for it
	}
	return text + " " + d.Message
}

// failure is the first failure among responses, nil if there is none.
func failure(responses []*kvpb.Response) *kvpb.ErrorDetail {
	for _, a := range responses {
		if d := a.GetError(); d != nil {
			return d
		}
	}
	return nil
}

// onSuccess returns a reply that writes the first failure among the responses, and calls r only if
// there is none. GET and SET check for themselves, which saves them the indirect call.
func onSuccess(r reply) reply {
	return func(w *writer, responses []*kvpb.Response) {
		if d := failure(responses); d != nil {
			w.fail(textOf(d))
			return
		}
		r(w, responses)
	}
}

// onReason returns a reply that writes text for one reason of failure, and otherwise calls r. It
// serves the commands for which Redis words a failure differently.
func onReason(reason kvpb.Reason, text string, r reply) reply {
	return func(w *writer, responses []*kvpb.Response) {
		if d := failure(responses); d != nil && d.Reason == reason {
			w.fail(text)
			return
		}
		r(w, responses)
	}
}

// textOfError is a failed scan in the words of the Redis protocol.
func textOfError(err error) string {
	if d := kvpb.DetailOf(err); d != nil {
		return textOf(d)
	}
	return "ERR " + err.Error()
}
