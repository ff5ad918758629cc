package kvpb

import (
	"bytes"
	"math"
)

// PrefixEnd returns the lowest key that sorts after all keys with the given prefix, or nil if there is no such key.
func PrefixEnd(prefix []byte) []byte {
	for i := len(prefix) - 1; i >= 0; i-- {
		if prefix[i] < math.MaxUint8 {
			end := bytes.Clone(prefix[:i+1])
			end[i]++
			return end
		}
	}
	return nil
}
