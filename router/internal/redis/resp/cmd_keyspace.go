package resp

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"

	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/shard/collection"
)

// keyspaceCommands work on a whole database.
func keyspaceCommands() []command {
	return []command{
		{
			Row: commands.Row{
				Name: "scan", Arity: -2, Flags: "readonly", Categories: "keyspace", Tips: "nondeterministic_output request_policy:special",
				Group: "generic", Since: "2.8.0", Complexity: "O(COUNT) for each call", Summary: "Walk over the keys, some at a time",
			},
			lists: runScan,
		},
		{
			Row: commands.Row{
				Name: "keys", Arity: 2, Flags: "readonly", Categories: "keyspace dangerous",
				Tips: "request_policy:all_shards nondeterministic_output_order", Group: "generic", Since: "1.0.0",
				Complexity: "O(N) where N is the number of keys", Summary: "Find all keys that match a pattern",
			},
			lists: runKeys,
		},
		{
			Row: commands.Row{
				Name: "dbsize", Arity: 1, Flags: "readonly fast", Categories: "keyspace",
				Tips: "request_policy:all_shards response_policy:agg_sum", Group: "server", Since: "1.0.0",
				Complexity: "O(1) in a namespace; O(N) in the root, where N is the number of keys", Summary: "Count the keys",
			},
			lists: runDBSize,
		},
		{
			Row: commands.Row{
				Name: "randomkey", Arity: 1, Flags: "readonly", Categories: "keyspace",
				Tips: "request_policy:all_shards nondeterministic_output", Group: "generic", Since: "1.0.0",
				Complexity: "O(1)", Summary: "Get some key",
			},
			lists: runRandomKey,
		},
		{
			Row: commands.Row{
				Name: "flushall", Arity: -1, Flags: "write", Categories: "keyspace dangerous",
				Tips: "request_policy:all_shards response_policy:all_succeeded", Group: "server", Since: "1.0.0",
				Complexity: "O(N) where N is the number of keys", Summary: "Delete the keys of all databases",
			},
			lists: runFlushAll, audit: "delete_range",
		},
		{
			Row: commands.Row{
				Name: "flushdb", Arity: -1, Flags: "write", Categories: "keyspace dangerous",
				Tips: "request_policy:all_shards response_policy:all_succeeded", Group: "server", Since: "1.0.0",
				Complexity: "O(N) where N is the number of keys", Summary: "Delete the keys of this database",
			},
			lists: runFlushDB, audit: "delete_range",
		},
	}
}

// runRandomKey serves RANDOMKEY. It picks a random point between the first and the last key, and returns a key
// shortly before or after that point. The choice is not uniform: keys next to a wide gap are more likely.
func runRandomKey(l *listing, w *wire.Writer, _ [][]byte) {
	key, err := l.randomKey()
	switch {
	case err != nil:
		w.Refuse(commands.ReplyError(err))
	case key == nil:
		w.Null()
	default:
		w.Bulk(key)
	}
}

func (l *listing) randomKey() ([]byte, error) {
	first, err := l.keysOf(keyRange{limit: 1, oneState: true}) // Other scans can miss a key that is being renamed.
	if err != nil || len(first) == 0 {
		return nil, err
	}
	last, err := l.keysOf(keyRange{limit: 1, reverse: true})
	if err != nil || len(last) == 0 {
		return first[0], err
	}
	picked, err := l.beside(between(first[0], last[0]), rand.N(2) == 0)
	if picked == nil {
		picked = first[0] // Fall back to the first key. The keys near the random point may have been deleted meanwhile.
	}
	return picked, err
}

// beside picks a random key among those that closely follow the given position in key order. If "reverse" is true, it
// picks among those that precede the position.
func (l *listing) beside(point []byte, reverse bool) ([]byte, error) {
	var picked []byte
	for range randomPages {
		r := keyRange{start: point, limit: randomPage}
		if reverse {
			r = keyRange{end: point, limit: randomPage, reverse: true}
		}
		page, err := l.keysOf(r)
		if err != nil || len(page) == 0 {
			return picked, err
		}
		picked = page[rand.N(len(page))]
		point = page[len(page)-1]
		if len(page) < randomPage || rand.N(2) == 0 {
			break
		}
		if !reverse {
			point = append(point, 0)
		}
	}
	return picked, nil
}

func (l *listing) keysOf(r keyRange) ([][]byte, error) {
	var keys [][]byte
	err := l.scan(r, func(key []byte, _ collection.Type) bool {
		keys = append(keys, bytes.Clone(key)) // copy the key, because the caller may append to it
		return len(keys) < r.limit
	})
	return keys, err
}

// between returns a random key between the two given keys. The eight bytes after their common prefix are uniformly
// distributed.
func between(first, last []byte) []byte {
	n := 0
	for n < len(first) && n < len(last) && first[n] == last[n] {
		n++
	}
	low := eightBytes(first[n:])
	high := eightBytes(last[n:])
	if low >= high {
		return first
	}
	drawn := binary.BigEndian.AppendUint64(bytes.Clone(first[:n]), low+rand.Uint64N(high-low))
	drawn = drawn[:min(len(drawn), commands.MaxKeyBytes)]
	if bytes.Compare(drawn, last) > 0 {
		return last
	}
	return drawn
}

func eightBytes(b []byte) uint64 {
	var eight [8]byte
	copy(eight[:], b)
	return binary.BigEndian.Uint64(eight[:])
}
