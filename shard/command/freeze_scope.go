package command

import (
	"encoding/binary"
	"fmt"
	"iter"
	"math"

	"github.com/miruvor/miruvor/internal/keyspace"
)

// These limits keep a [FreezeScope] small, because it is written with the shard's state, and each request looks through it.
const (
	MaxFreezeRanges     = 64
	MaxFreezeScopeBytes = 4 << 10
)

// FreezeScope names the user of a [Freeze], and the ranges of keys that it covers. The empty scope covers all keys.
//
// It consists of the user's name, and then the start and end of each range. Each has its length (u16) in front. The
// ranges ascend and do not overlap. Only the last one may have an empty end, which means no limit.
type FreezeScope string

// NewFreezeScope encodes a scope. [Command.Validate] checks it.
func NewFreezeScope(user string, ranges []keyspace.Range) FreezeScope {
	b := appendField(nil, user)
	for _, r := range ranges {
		b = appendField(appendField(b, string(r.Start)), string(r.End))
	}
	return FreezeScope(b)
}

// User returns the name of the user whose job has the freeze.
func (s FreezeScope) User() string {
	user, _, _ := cutField(string(s))
	return user
}

// ranges yields each start and end without allocating.
func (s FreezeScope) ranges() iter.Seq2[string, string] {
	return func(yield func(start, end string) bool) {
		if s == "" {
			yield("", "")
			return
		}
		for _, rest, ok := cutField(string(s)); ok; {
			var start, end string
			start, rest, _ = cutField(rest)
			end, rest, ok = cutField(rest)
			ok = ok && yield(start, end)
		}
	}
}

// Covers reports whether the key lies in one of the ranges, whatever its namespace.
func (s FreezeScope) Covers(key []byte) bool {
	for start, end := range s.ranges() {
		if end == "" || string(key) < end {
			return start <= string(key)
		}
	}
	return false
}

func (s FreezeScope) overlaps(from, to string) bool {
	for start, end := range s.ranges() {
		if keyspace.Below(from, end) {
			return keyspace.Below(start, to)
		}
	}
	return false
}

func (s FreezeScope) contains(from, to string) bool {
	for start, end := range s.ranges() {
		if keyspace.Below(from, end) {
			return start <= from && (end == "" || (to != "" && to <= end))
		}
	}
	return false
}

func (s FreezeScope) check() error {
	n, size, lastEnd, ascends := 0, 2+len(s.User()), "", true
	for start, end := range s.ranges() {
		ascends = ascends && keyspace.Below(start, end) && (n == 0 || (lastEnd != "" && lastEnd <= start))
		n++
		size += 4 + len(start) + len(end)
		lastEnd = end
	}
	if n == 0 || n > MaxFreezeRanges || size != len(s) || size > MaxFreezeScopeBytes || !ascends {
		return fmt.Errorf("a freeze needs 1 to %d ascending ranges of at most %d bytes in all", MaxFreezeRanges, MaxFreezeScopeBytes)
	}
	return nil
}

func appendField(b []byte, field string) []byte {
	return append(binary.LittleEndian.AppendUint16(b, uint16(min(len(field), math.MaxUint16))), field...)
}

func cutField(s string) (field, rest string, ok bool) {
	if len(s) < 2 {
		return "", "", false
	}
	end := 2 + int(s[0]) + int(s[1])<<8
	if end > len(s) {
		return "", "", false
	}
	return s[2:end], s[end:], true
}
