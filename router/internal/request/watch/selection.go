package watch

import (
	"bytes"
	"context"
	"encoding/binary"
	"hash/crc32"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/keyspace/plainkeys"
	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/partition"
)

// selection says which keys a watch covers: one key, the keys with a prefix, or a key range.
type selection struct {
	span guard.Span
	// prefix is what all selected keys begin with. If "exact" is set, the prefix itself is the only selected key. If
	// "whole" is set, every key with the prefix is selected.
	prefix       []byte
	exact, whole bool
	// skipsReserved says that the watched range contains keys of other databases, which the watch must skip. That
	// happens only in database 0 of the root namespace, whose keys are stored without a prefix.
	skipsReserved bool
	hashes        partition.Range
}

// resolve returns the caller's keyspace, the request with the keys as they are stored, and what it selects.
func resolve(ctx context.Context, r *kvpb.WatchRequest) (keys *plainkeys.Keyspace, full *kvpb.WatchRequest, s selection, d *kvpb.ErrorDetail) {
	if keys, d = guard.From(ctx).Keyspace(ctx, "watch"); d == nil {
		full, d = keys.FullWatch(r)
	}
	if d == nil {
		s, d = selectionOf(full, keys)
	}
	return keys, full, s, d
}

// selectionOf validates a watch request, and describes which keys it watches. The keys in the request must already
// have their namespace and database prefix. The second argument is the namespace and database that the client has
// chosen, or nil.
func selectionOf(r *kvpb.WatchRequest, keys *plainkeys.Keyspace) (selection, *kvpb.ErrorDetail) {
	ways := min(1, len(r.Key)) + min(1, len(r.Prefix)) + min(1, len(r.Start)+len(r.End))
	longest := max(len(r.Key), len(r.Prefix), len(r.Start), len(r.End))
	switch {
	case ways > 1:
		return selection{}, kvpb.Detail(kvpb.Reason_REASON_INVALID_ARGUMENT, "a watch is of a key, of a prefix, or from a start to an end: give only one of these")
	case longest > command.MaxKey:
		return selection{}, redislimit.Key.Detail("a key or bound of the watch has %d bytes, keys have at most %d", longest, command.MaxKey)
	case len(r.End) > 0 && bytes.Compare(r.Start, r.End) >= 0:
		return selection{}, kvpb.Detail(kvpb.Reason_REASON_INVALID_ARGUMENT, "the watch could never see a change: give a start that is below its end")
	}
	s := selection{hashes: partition.Whole}
	switch {
	case len(r.Key) > 0:
		s.span = guard.Span{Start: r.Key, End: append(bytes.Clone(r.Key), 0)}
		s.prefix, s.exact = r.Key, true
	case len(r.Prefix) > 0:
		s.span = guard.Span{Start: r.Prefix, End: kvpb.PrefixEnd(r.Prefix)}
		s.prefix = r.Prefix
	default:
		s.span = guard.Span{Start: r.Start, End: r.End}
		s.prefix = commonPrefix(r.Start, r.End)
	}
	_, s.skipsReserved = keys.Divide(nil, s.span.Start, s.span.End)
	s.whole = !s.skipsReserved && bytes.Equal(s.span.Start, s.prefix) && bytes.Equal(s.span.End, kvpb.PrefixEnd(s.prefix))
	// Narrow the watch to a single hash if it covers one key, or a prefix with a complete hash tag. It then has to
	// follow only one shard.
	if s.exact || len(partition.Tag(s.prefix)) < len(s.prefix) {
		hash := partition.Of(s.prefix)
		s.hashes = partition.Range{First: hash, Last: hash}
	}
	return s, nil
}

func commonPrefix(a, b []byte) []byte {
	n := 0
	for n < min(len(a), len(b)) && a[n] == b[n] {
		n++
	}
	return a[:n]
}

func (s *selection) holds(key []byte) bool {
	if s.skipsReserved && keyspace.Reserved(key) {
		return false
	}
	return bytes.Compare(key, s.span.Start) >= 0 && (len(s.span.End) == 0 || bytes.Compare(key, s.span.End) < 0)
}

// checksum returns a checksum of the watched key range. Resume tokens include it, so that a token from a watch of
// other keys is refused.
func (s *selection) checksum() uint32 {
	b := binary.AppendUvarint(nil, uint64(len(s.span.Start)))
	b = append(append(b, s.span.Start...), s.span.End...)
	return crc32.ChecksumIEEE(b)
}

func (s *selection) checksumInOtherLayout() uint32 {
	other := selection{span: guard.Span{Start: keyspace.InOtherLayout(s.span.Start), End: keyspace.InOtherLayout(s.span.End)}}
	return other.checksum()
}
