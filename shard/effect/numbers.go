package effect

import (
	"errors"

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
