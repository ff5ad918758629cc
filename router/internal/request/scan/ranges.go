package scan

import (
	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
)

// checkRange checks the bounds of a scan or range deletion. The start may be one byte longer than the longest key,
// because appending a zero byte to a key is the way to start just after it.
func checkRange(prefix, start, end []byte) *kvpb.ErrorDetail {
	if len(prefix) > 0 && len(start)+len(end) > 0 {
		return kvpb.Detail(kvpb.Reason_REASON_INVALID_ARGUMENT, "a range is either a prefix, or a start and an end")
	}
	for _, bound := range [][]byte{prefix, start[:max(1, len(start))-1], end} {
		if len(bound) > command.MaxKey {
			return redislimit.Key.Detail(
				"a bound of the range has %d bytes, keys have at most %d", len(bound), command.MaxKey)
		}
	}
	return nil
}

// bounds returns the start and the exclusive end of a range that is given either as a prefix or by its bounds.
func bounds(prefix, start, end []byte) (from, to []byte) {
	if len(prefix) > 0 {
		return prefix, kvpb.PrefixEnd(prefix)
	}
	return start, end
}
