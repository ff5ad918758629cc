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

// Blocking says what one call of a blocking command, such as BLPOP, waits for. Such a command has two functions in
// the command table:
//   - Row.Blocks returns the Blocking. It returns nil if the call does not block, or has invalid arguments.
//   - Row.Plan is the non-blocking form of the command. It reports invalid arguments, and replies with null if it
//     finds nothing. The connection runs it again whenever one of the keys has changed. Each such run is called a
//     try.
type Blocking struct {
	Keys    [][]byte
	Queue   QueueID
	Timeout time.Duration // zero means no timeout
	// FirstAlone, if set, holds the command's arguments with all keys but the first removed. If the first key
	// probably has an element, the connection tries this shorter command first. It is cheaper, because a command on
	// one key needs no optimistic transaction.
	FirstAlone [][]byte
	// Plan, if set, replaces the command's usual Row.Plan function each time that the blocking command is tried. It
	// lets the command keep state from one try to the next.
	Plan func(p *Planner, args [][]byte) Reply
	// NeedsKey says what happens if a key changes to another type while the command is blocked on it. If it is true,
	// as for XREADGROUP, the command fails with WRONGTYPE. Otherwise the command keeps waiting.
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

// QueueID identifies one of the queues of clients that are blocked on a key. The clients in a queue compete for the
// same data, such as a list's elements. So if the first client's command finds nothing, the other clients' commands
// need not be retried.
type QueueID struct {
	TypeName string
	group    string // the consumer group of XREADGROUP
	// Alone gives each blocked client a queue of its own. It is set for XREAD, whose clients do not compete, because
	// reading removes nothing from the stream.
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
