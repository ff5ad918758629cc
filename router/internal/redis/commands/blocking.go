package commands

import (
	"errors"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/miruvor/miruvor/router/internal/redis/wire"
)

const (
	errTimeoutNegative = "ERR timeout is negative"
	errTimeoutRange    = "ERR timeout is out of range"
)

// Blocking describes what a blocking command, such as BLPOP, waits for. Such a command has two functions in the
// command table:
//   - Row.Blocks builds the Blocking from the arguments. It returns nil if they are invalid, or do not ask to block.
//   - Row.Plan tries the command once, without waiting. It reports invalid arguments, and replies with null if there
//     is no data. The connection repeats it whenever one of the keys changes.
type Blocking struct {
	Keys    [][]byte
	Queue   QueueID
	Timeout time.Duration // zero means no timeout
	// FirstAlone, if set, is the same command with only its first key: "BLPOP a 0" for "BLPOP a b 0". This form is
	// cheaper, because it needs no transaction. The connection tries it first when success is likely, for example
	// after the first key has changed.
	FirstAlone [][]byte
	// Plan is optional. A blocked command runs again whenever one of its keys changes, normally through Row.Plan. If
	// this field is set, it is called instead, and can keep state between those runs.
	Plan func(p *Planner, args [][]byte) Reply
	// NeedsKey is true if the blocked command needs its key to keep its type, as XREADGROUP does. If the type
	// changes, such a command fails with WRONGTYPE. Other commands keep waiting.
	NeedsKey bool
}

// blockOnKeys returns a parser for blocking commands like "BLPOP key [key ...] timeout". The parser extracts the keys
// and the timeout. typeName is the Redis type that the keys must have, such as "list".
func blockOnKeys(typeName string) func([][]byte) *Blocking {
	return func(args [][]byte) *Blocking {
		last := len(args) - 1
		return blockToPop(typeName, args[1:last], args[last], [][]byte{args[0], args[1], args[last]})
	}
}

// blockOnSource returns a function that extracts the source key and the timeout from a blocking command such as
// BLMOVE. The command has the form "CMD source destination ... timeout", and waits only for the source.
func blockOnSource(typeName string) func([][]byte) *Blocking {
	return func(args [][]byte) *Blocking { return blockToPop(typeName, args[1:2], args[len(args)-1], nil) }
}

// blockOnCounted returns a function that extracts the keys and the timeout from a blocking command such as BLMPOP.
// The command begins with "CMD timeout numkeys key [key ...]".
func blockOnCounted(typeName string) func([][]byte) *Blocking {
	return func(args [][]byte) *Blocking {
		keys, errText := ParseCountedKeys(args)
		if errText != "" || len(keys) == 0 {
			return nil
		}
		firstAlone := slices.Concat([][]byte{args[0], args[1], []byte("1"), keys[0]}, args[3+len(keys):])
		return blockToPop(typeName, keys, args[1], firstAlone)
	}
}

func blockToPop(typeName string, keys [][]byte, timeoutArg []byte, firstAlone [][]byte) *Blocking {
	timeout, errText := parseTimeout(timeoutArg)
	if errText != "" {
		return nil
	}
	b := &Blocking{Keys: keys, Queue: QueueID{TypeName: typeName}, Timeout: timeout}
	if len(keys) > 1 {
		b.FirstAlone = firstAlone
	}
	return b
}

// QueueID identifies a queue of blocked clients that compete for the same data. A key can have several queues, for
// example one for each consumer group of a stream. If the first client in a queue finds nothing, the others need not
// try.
type QueueID struct {
	TypeName string
	group    string // the consumer group of XREADGROUP
	// Alone is true if this client does not queue up behind other clients that are blocked on the key. It is set for
	// XREAD, because every reader gets the same entries.
	Alone  bool
	Client int64 // Client is the ID of the blocked client's connection. It is set only if the field Alone is true.
}

// parseTimeout parses the timeout of a blocking command, in seconds. Zero means no timeout.
func parseTimeout(arg []byte) (timeout time.Duration, errText string) {
	seconds, ok := parseSeconds(arg)
	switch ms := math.Ceil(seconds * 1000); {
	case !ok:
		return 0, "ERR timeout is not a float or out of range"
	case ms < 0:
		return 0, errTimeoutNegative
	case ms >= math.MaxInt64:
		return 0, errTimeoutRange
	default:
		return timeoutOfMs(int64(ms))
	}
}

func parseSeconds(arg []byte) (float64, bool) {
	text := wire.Lower(arg)
	seconds, err := strconv.ParseFloat(text, 64)
	if errors.Is(err, strconv.ErrSyntax) {
		// Try the text as a hexadecimal number, which ParseFloat accepts only with an exponent such as "p0".
		seconds, err = strconv.ParseFloat(text+"p0", 64)
	}
	return seconds, err == nil && !math.IsNaN(seconds) && !slices.Contains(arg, '_')
}

func timeoutOfMs(ms int64) (timeout time.Duration, errText string) {
	switch {
	case ms < 0:
		return 0, errTimeoutNegative
	case ms > math.MaxInt64-time.Now().UnixMilli():
		return 0, errTimeoutRange
	}
	return time.Duration(min(ms, math.MaxInt64/int64(time.Millisecond))) * time.Millisecond, ""
}
