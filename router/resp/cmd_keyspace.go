package resp

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/resp/commands"
	"github.com/miruvor/miruvor/router/resp/wire"
)

// keyspaceCommands operate on the whole keyspace.
func keyspaceCommands() []command {
	rows := []command{
		{
			Row: commands.Row{
				Name: "scan", Arity: -2, Flags: "readonly", Categories: "keyspace", Tips: "nondeterministic_output request_policy:special",
				Group: "generic", Since: "2.8.0", Complexity: "O(COUNT) for each call", Summary: "Walk over the keys, some at a time",
			},
			alone: runScan,
		},
		{
			Row: commands.Row{
				Name: "keys", Arity: 2, Flags: "readonly", Categories: "keyspace dangerous",
				Tips: "request_policy:all_shards nondeterministic_output_order", Group: "generic", Since: "1.0.0",
				Complexity: "O(N) where N is the number of keys", Summary: "Find all keys that match a pattern",
			},
			alone: runKeys,
		},
		{
			Row: commands.Row{
				Name: "dbsize", Arity: 1, Flags: "readonly fast", Categories: "keyspace",
				Tips: "request_policy:all_shards response_policy:agg_sum", Group: "server", Since: "1.0.0",
				Complexity: "O(N) where N is the number of keys", Summary: "Count the keys, by walking over them",
			},
			alone: runDBSize,
		},
		{
			Row: commands.Row{
				Name: "randomkey", Arity: 1, Flags: "readonly", Categories: "keyspace",
				Tips: "request_policy:all_shards nondeterministic_output", Group: "generic", Since: "1.0.0",
				Complexity: "O(1)", Summary: "Get some key",
			},
			alone: runRandomKey,
		},
		{
			Row: commands.Row{
				Name: "flushall", Arity: -1, Flags: "write", Categories: "keyspace dangerous",
				Tips: "request_policy:all_shards response_policy:all_succeeded", Group: "server", Since: "1.0.0",
				Complexity: "O(N) where N is the number of keys", Summary: "Delete all keys, where the router allows it",
			},
			alone: runFlush,
		},
		{
			Row: commands.Row{
				Name: "flushdb", Arity: -1, Flags: "write", Categories: "keyspace dangerous",
				Tips: "request_policy:all_shards response_policy:all_succeeded", Group: "server", Since: "1.0.0",
				Complexity: "O(N) where N is the number of keys", Summary: "Delete all keys, where the router allows it",
			},
			alone: runFlush,
		},
	}
	for i := range rows {
		rows[i].notInMulti = true
	}
	return rows
}

// runFlush deletes all keys in steps. It is not atomic: concurrent writes may survive.
func runFlush(c *conn, w *wire.Writer, args [][]byte) {
	if len(args) > 2 || len(args) == 2 && wire.Lower(args[1]) != "async" && wire.Lower(args[1]) != "sync" {
		w.Fail(commands.ErrSyntax)
		return
	}
	if !c.server.config.AllowFlush {
		w.Fail("ERR flushing is disabled: start the router with --redis-allow-flush to allow FLUSHALL and FLUSHDB")
		return
	}
	c.server.config.Log.Warn("deleting all keys for FLUSHALL or FLUSHDB", "client", c.net.RemoteAddr())
	if c.tracker != nil {
		c.tracker.Flush()
	}
	err := c.server.config.Store.DeleteRange(c.ctx, &kvpb.DeleteRangeRequest{})
	switch reason := kvpb.DetailOf(err).GetReason(); {
	case err == nil:
		w.OK()
	case reason == kvpb.Reason_REASON_PERMISSION_DENIED, reason == kvpb.Reason_REASON_UNAUTHENTICATED: // before the first step
		w.Fail(commands.TextOfError(err))
	default:
		w.Fail("UNKNOWN some keys may have been deleted, for the others: " + commands.TextOfError(err))
	}
}

const (
	// RANDOMKEY reads a page of keys at a random point, then moves to the next page with
	// probability 1/2, a bounded number of times.
	randomPage  = 64
	randomPages = 16
)

// runRandomKey picks a random point between the first and last key and a direction, and
// returns a nearby key. It is not uniform: keys next to a wide gap are more likely.
func runRandomKey(c *conn, w *wire.Writer, _ [][]byte) {
	first, err := c.oneKey(&kvpb.ScanRequest{})
	if err != nil || first == nil {
		writeKeyOr(w, nil, err)
		return
	}
	last, err := c.oneKey(&kvpb.ScanRequest{Reverse: true})
	if err != nil || last == nil {
		writeKeyOr(w, nil, err)
		return
	}
	picked, err := c.beside(between(first, last), rand.N(2) == 0)
	if picked == nil {
		picked = first // those keys were deleted meanwhile
	}
	writeKeyOr(w, picked, err)
}

// beside picks one of the keys that follow a point in a direction.
func (c *conn) beside(point []byte, reverse bool) ([]byte, error) {
	var picked []byte
	for range randomPages {
		r := &kvpb.ScanRequest{Start: point, Limit: randomPage, KeysOnly: true}
		if reverse {
			r.Start = nil
			r.End = point
			r.Reverse = true
		}
		page, err := c.keysOf(r)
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

func writeKeyOr(w *wire.Writer, key []byte, err error) {
	switch {
	case err != nil:
		w.Fail(commands.TextOfError(err))
	case key == nil:
		w.Null()
	default:
		w.Bulk(key)
	}
}

func (c *conn) oneKey(r *kvpb.ScanRequest) ([]byte, error) {
	r.Limit, r.KeysOnly = 1, true
	keys, err := c.keysOf(r)
	if err != nil || len(keys) == 0 {
		return nil, err
	}
	return keys[0], nil
}

func (c *conn) keysOf(r *kvpb.ScanRequest) ([][]byte, error) {
	var keys [][]byte
	err := c.scan(r, func(record *kvpb.Record) bool {
		keys = append(keys, bytes.Clone(record.Key)) // the caller may append to it
		return uint64(len(keys)) < r.Limit
	})
	return keys, err
}

// between draws a key from first to last, inclusive, evenly by the eight bytes
// after their common prefix.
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
