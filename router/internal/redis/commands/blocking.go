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

// Blocking says what one call of a blocking command waits for. The blocks function of its row returns
// nil instead if the call does not block, or if its arguments are invalid; the plan then reports that.
//
// The plan of the row is the form that does not block. Its whole reply is null if it finds nothing.
type Blocking struct {
	Keys    [][]byte
	Queue   QueueID
	Timeout time.Duration // 0: none
	// FirstAlone, if set, is the command with only its first key, which needs no job.
	FirstAlone [][]byte
	// Plan, if set, replaces that of the row, and may remember what a try has seen.
	Plan func(p *Planner, args [][]byte) Reply
	// NeedsKey ends the command if a key gets another type. Other commands go on waiting.
	NeedsKey bool
}

// blockOnKeys serves CMD key [key ...] timeout. TypeName is what TYPE replies.
func blockOnKeys(typeName string) func([][]byte) *Blocking {
	return func(args [][]byte) *Blocking {
		last := len(args) - 1
		return blockToPop(typeName, args[1:last], args[last], [][]byte{args[0], args[1], args[last]})
	}
}

// blockOnSource serves CMD source destination ... timeout.
func blockOnSource(typeName string) func([][]byte) *Blocking {
	return func(args [][]byte) *Blocking { return blockToPop(typeName, args[1:2], args[len(args)-1], nil) }
}

// blockOnCounted serves CMD timeout numkeys key [key ...] ...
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

// QueueID names a queue of the clients that wait for one key. What one of them does not find, the
// others would not find either.
type QueueID struct {
	TypeName string
	group    string // of XREADGROUP
	Alone    bool   // XREAD: each client has a queue of its own, because a read takes nothing away
	Client   int64  // if alone
}

// parseTimeout reads seconds. 0 means for ever.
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
