package client

import (
	"fmt"
	"strconv"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// Increment buffers an addition to a decimal integer, which takes effect when the transaction commits. A key that does
// not exist then counts as zero, and the expiry stays.
//
// It reads nothing, so any number of transactions can increment one key without a conflict. A get or scan of the key
// sees the sum, but it reads the stored value, which can conflict. If that value is no integer, or a sum overflows, the
// transaction fails with NOT_AN_INTEGER or OVERFLOW and writes nothing.
func (tx *Tx) Increment(key []byte, delta int64) {
	if k := tx.write(key, IncrementOp(key, delta)); k != nil {
		k.deltas = append(k.deltas, delta)
	}
}

// addDeltas returns the answer for a key after its increments, or the refusal that the commit would get for them.
func addDeltas(key string, before Answer, deltas []int64) (Answer, error) {
	if len(deltas) == 0 {
		return before, nil
	}
	var sum int64
	if before.Found {
		var err error
		text := string(before.Record.Value)
		if sum, err = strconv.ParseInt(text, 10, 64); err != nil || strconv.FormatInt(sum, 10) != text {
			return Answer{}, incrementFailure(key, failure(nil, kvpb.Reason_REASON_NOT_AN_INTEGER, "the value is not a decimal integer of 64 bits"))
		}
	}
	for _, delta := range deltas {
		if (sum+delta > sum) != (delta > 0) {
			return Answer{}, incrementFailure(key, failure(nil, kvpb.Reason_REASON_OVERFLOW, "the sum would not fit 64 bits"))
		}
		sum += delta
	}
	return Answer{Record: Record{Value: strconv.AppendInt(nil, sum, 10)}, Found: true}, nil
}

// incrementFailure adds the key to the refusal of an increment.
func incrementFailure(key string, cause *Error) error {
	cause.Message = fmt.Sprintf("cannot increment the key %.64q, so nothing was written: %s", key, cause.Message)
	return cause
}
