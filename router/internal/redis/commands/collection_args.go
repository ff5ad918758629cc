package commands

import (
	"cmp"

	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/shard/collection"
)

const (
	errNotPositive = "ERR value is out of range, must be positive"
	errNumKeys     = "ERR numkeys should be greater than 0"
)

func parseInts(args ...[]byte) ([]int64, bool) {
	numbers := make([]int64, len(args))
	for i, arg := range args {
		var ok bool
		if numbers[i], ok = wire.ParseInt(arg); !ok {
			return nil, false
		}
	}
	return numbers, true
}

// parseFloat accepts infinities, but neither NaN nor a number that a double cannot hold.
func parseFloat(arg []byte) (float64, bool) { return collection.ParseScore(arg) }

// parseAtLeast parses an integer, and checks it against a lower bound. On failure it returns the given error text, or
// a default text if that is empty.
func parseAtLeast(arg []byte, least int64, text string) (n int64, errText string) {
	n, ok := wire.ParseInt(arg)
	switch {
	case !ok:
		return 0, cmp.Or(text, ErrNotInteger)
	case n < least:
		return 0, cmp.Or(text, errNotPositive)
	}
	return n, ""
}

// parseNumKeys parses args[at] as a number of keys. It returns the keys that follow that number, and the arguments
// after the keys.
func parseNumKeys(args [][]byte, at int, tooFew, tooMany string) (keys, rest [][]byte, errText string) {
	n, errText := parseAtLeast(args[at], 1, tooFew)
	rest = args[at+1:]
	switch {
	case errText != "":
		return nil, nil, errText
	case n > int64(len(rest)):
		return nil, nil, tooMany
	}
	return rest[:n:n], rest[n:], ""
}

func ArgBytes(args [][]byte) (n int) {
	for _, a := range args {
		n += len(a)
	}
	return n
}

// QueuedBytes estimates the memory that a queued command takes, for example between MULTI and EXEC.
func QueuedBytes(args [][]byte) int {
	return queuedCommandOverhead + ArgBytes(args) + len(args)*wire.ArgOverhead
}

func ParseCountedKeys(args [][]byte) (keys [][]byte, errText string) {
	switch n, ok := wire.ParseInt(args[2]); {
	case !ok:
		return nil, ErrNotInteger
	case n > int64(len(args)-3):
		return nil, "ERR Number of keys can't be greater than number of args"
	case n < 0:
		return nil, "ERR Number of keys can't be negative"
	default:
		return args[3 : 3+n], ""
	}
}
