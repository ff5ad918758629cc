package effect

import (
	"errors"

	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/number"
)

func addInteger(value []byte, exists bool, delta int64) ([]byte, int64, Refusal) {
	text, sum, err := number.AddInteger(value, exists, delta)
	return text, sum, refusalOfSum(err, NotInteger)
}

func addFloat(value []byte, exists bool, delta []byte) ([]byte, Refusal) {
	text, err := number.AddFloat(value, exists, delta)
	return text, refusalOfSum(err, NotNumber)
}

func refusalOfSum(err error, malformed Refusal) Refusal {
	switch {
	case err == nil:
		return 0
	case errors.Is(err, number.ErrOverflow):
		return Overflow
	}
	return malformed
}

// overwrite returns a copy of value with part at the offset, zero-padded if needed. The
// original may be shared.
func overwrite(value []byte, at int, part []byte) ([]byte, Refusal) {
	length := max(len(value), at+len(part))
	if length > command.MaxValue {
		return nil, TooLarge
	}
	next := make([]byte, length)
	copy(next, value)
	copy(next[at:], part)
	return next, 0
}
