package watch

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"slices"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/keyspace/plainkeys"
	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/api/calls"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/keys"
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
	// skipsNamespaces is like skipsReserved, but keeps the other databases of the root.
	skipsNamespaces bool
	hashes          partition.Range
	// filter is what the watch needs of a page (F29).
	filter *keys.Filter
}

// opening is a request for a watch. Admission gives it the keys as they are stored, and finds what it selects.
type opening struct {
	*kvpb.WatchRequest

	selected selection
}

// watchKeys has no Ranges, because a watch repeats the check of its rights while it runs.
var watchKeys = calls.Row[*opening]{
	Action: "watch", Prepare: resolve, WhileStopping: true, Cost: calls.CostOfMessage[*opening],
}

func resolve(c calls.Call, o *opening) *kvpb.ErrorDetail {
	full, d := c.Keys.FullWatch(o.WatchRequest)
	if d == nil {
		o.WatchRequest = full
		o.selected, d = selectionOf(full, c.Keys)
	}
	return d
}

// selectionOf validates a watch request, and describes which keys it watches. The keys in the request must already
// have their namespace and database prefix. The second argument is the namespace and database that the client has
// chosen, or nil.
func selectionOf(r *kvpb.WatchRequest, chosen *plainkeys.Keyspace) (selection, *kvpb.ErrorDetail) {
	ways := min(1, len(r.Key)) + min(1, len(r.Prefix)) + min(1, len(r.Start)+len(r.End))
	longest := max(len(r.Key), len(r.Prefix), len(r.Start), len(r.End))
	switch {
	case ways > 1:
		return selection{}, kvpb.Detail(kvpb.Reason_REASON_INVALID_ARGUMENT, "a watch is of a key, of a prefix, or from a start to an end: give only one of these")
	case longest > command.MaxKey:
		return selection{}, redislimit.Key.Detail("a key or bound of the watch has %d bytes, keys have at most %d", longest, command.MaxKey)
	case keyspace.Between(r.Start, r.End).IsEmpty():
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
		s.prefix = keys.CommonPrefix(r.Start, r.End)
	}
	_, s.skipsReserved = chosen.Divide(nil, s.span.Start, s.span.End)
	s.whole = !s.skipsReserved && bytes.Equal(s.span.Start, s.prefix) && bytes.Equal(s.span.End, kvpb.PrefixEnd(s.prefix))
	// Narrow the watch to a single hash if it covers one key, or a prefix with a complete hash tag. It then has to
	// follow only one shard.
	if s.exact || len(partition.Tag(s.prefix)) < len(s.prefix) {
		hash := partition.Of(s.prefix)
		s.hashes = partition.Range{First: hash, Last: hash}
	}
	s.filter = s.narrowestFilter()
	return s, nil
}

// skipNamespaces limits a selection of all keys to those of the root namespace.
func (s *selection) skipNamespaces() {
	s.skipsNamespaces, s.whole = true, false
	s.filter = &keys.Filter{Root: true}
}

// narrowestFilter returns a filter that covers the selection with one prefix, or else with the root, or else nil.
func (s *selection) narrowestFilter() *keys.Filter {
	touchesNamespaces := slices.ContainsFunc(keyspace.NamespaceRanges(), keyspace.Range(s.span).Overlaps)
	if s.skipsReserved || (len(s.prefix) == 0 && !touchesNamespaces) {
		return &keys.Filter{Root: true}
	}
	return keys.NewFilter([][]byte{s.prefix}, false)
}

func (s *selection) holds(key []byte) bool {
	if (s.skipsReserved && keyspace.Reserved(key)) || (s.skipsNamespaces && keyspace.InNamespace(key)) {
		return false
	}
	return keyspace.Range(s.span).Contains(key)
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
