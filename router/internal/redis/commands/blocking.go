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

// Blocking says what one call of a blocking command waits for. Row.Blocks returns it, or nil if the call does
// not block or has invalid arguments. In the latter case the row's plan reports the error.
//
// The row's plan is the non-blocking form of the command, and replies with null if it finds nothing. The
// connection runs that plan again whenever a key has changed. Each such run is called a try.
type Blocking struct {
	Keys    [][]byte
	Queue   QueueID
	Timeout time.Duration // zero means no timeout
	// FirstAlone, if set, is the same command with only its first key. It is cheaper to try, because a command on
	// one key needs no optimistic transaction.
	FirstAlone [][]byte
	// Plan, if set, is used in place of Row.Plan. It may keep state from one try to the next.
	Plan func(p *Planner, args [][]byte) Reply
	// NeedsKey makes the command stop waiting if a key changes to another type. By default the command goes on
	// waiting.
	NeedsKey bool
}

// blockOnKeys returns Row.Blocks for a command of the form CMD key [key ...] timeout. typeName is the type that
// the command waits for, as TYPE names it.
func blockOnKeys(typeName string) func([][]byte) *Blocking {
	return func(args [][]byte) *Blocking {
		last := len(args) - 1
		return blockToPop(typeName, args[1:last], args[last], [][]byte{args[0], args[1], args[last]})
	}
}

// blockOnSource is like blockOnKeys, for the form CMD source destination ... timeout.
func blockOnSource(typeName string) func([][]byte) *Blocking {
	return func(args [][]byte) *Blocking { return blockToPop(typeName, args[1:2], args[len(args)-1], nil) }
}

// blockOnCounted is like blockOnKeys, for the form CMD timeout numkeys key [key ...] ...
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

// QueueID identifies a queue of clients that wait for the same thing in one key. If the first client of a queue
// finds nothing, the others need not try.
type QueueID struct {
	TypeName string
	group    string // the consumer group of XREADGROUP
	Alone    bool   // Alone gives each client a queue of its own. It is set for XREAD, which removes nothing from the stream.
	Client   int64  // the connection's ID, if Alone is set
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
		seconds, err = strconv.ParseFloat(text+"p0", 64) // Go wants an exponent after hexadecimal digits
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
