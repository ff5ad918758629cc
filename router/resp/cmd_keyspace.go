package resp

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// keyspaceCommands operate on the whole keyspace.
func keyspaceCommands() []command {
	rows := []command{
		{
			name: "scan", arity: -2, flags: "readonly", categories: "keyspace", tips: "nondeterministic_output request_policy:special",
			group: "generic", since: "2.8.0", complexity: "O(COUNT) for each call", summary: "Walk over the keys, some at a time", alone: runScan,
		},
		{
			name: "keys", arity: 2, flags: "readonly", categories: "keyspace dangerous",
			tips: "request_policy:all_shards nondeterministic_output_order", group: "generic", since: "1.0.0",
			complexity: "O(N) where N is the number of keys", summary: "Find all keys that match a pattern", alone: runKeys,
		},
		{
			name: "dbsize", arity: 1, flags: "readonly fast", categories: "keyspace",
			tips: "request_policy:all_shards response_policy:agg_sum", group: "server", since: "1.0.0",
			complexity: "O(N) where N is the number of keys", summary: "Count the keys, by walking over them", alone: runDBSize,
		},
		{
			name: "randomkey", arity: 1, flags: "readonly", categories: "keyspace",
			tips: "request_policy:all_shards nondeterministic_output", group: "generic", since: "1.0.0",
			complexity: "O(1)", summary: "Get some key", alone: runRandomKey,
		},
		{
			name: "flushall", arity: -1, flags: "write", categories: "keyspace dangerous",
			tips: "request_policy:all_shards response_policy:all_succeeded", group: "server", since: "1.0.0",
			complexity: "O(N) where N is the number of keys", summary: "Delete all keys, where the router allows it", alone: runFlush,
		},
		{
			name: "flushdb", arity: -1, flags: "write", categories: "keyspace dangerous",
			tips: "request_policy:all_shards response_policy:all_succeeded", group: "server", since: "1.0.0",
			complexity: "O(N) where N is the number of keys", summary: "Delete all keys, where the router allows it", alone: runFlush,
		},
	}
	for i := range rows {
		rows[i].notInMulti = true
	}
	return rows
}

// runFlush deletes all keys in steps. It is not atomic: concurrent writes may survive.
func runFlush(c *conn, w *writer, args [][]byte) {
	if len(args) > 2 || len(args) == 2 && lower(args[1]) != "async" && lower(args[1]) != "sync" {
		w.fail(errSyntax)
		return
	}
	if !c.server.config.AllowFlush {
		w.fail("ERR flushing is disabled: start the router with --redis-allow-flush to allow FLUSHALL and FLUSHDB")
		return
	}
	c.server.config.Log.Warn("deleting all keys for FLUSHALL or FLUSHDB", "client", c.net.RemoteAddr())
	if c.tracker != nil {
		c.tracker.Flush()
	}
	err := c.server.config.Store.DeleteRange(c.ctx, &kvpb.DeleteRangeRequest{})
	switch reason := kvpb.DetailOf(err).GetReason(); {
	case err == nil:
		w.ok()
	case reason == kvpb.Reason_REASON_PERMISSION_DENIED, reason == kvpb.Reason_REASON_UNAUTHENTICATED: // before the first step
		w.fail(textOfError(err))
	default:
		w.fail("UNKNOWN some keys may have been deleted, for the others: " + textOfError(err))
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
func runRandomKey(c *conn, w *writer, _ [][]byte) {
	first, err := c.oneKey(&kvpb.ScanRequest{})
	if err != nil || first == nil {
		w.keyOr(nil, err)
		return
	}
	last, err := c.oneKey(&kvpb.ScanRequest{Reverse: true})
	if err != nil || last == nil {
		w.keyOr(nil, err)
		return
	}
	picked, err := c.beside(between(first, last), rand.N(2) == 0)
	if picked == nil {
		picked = first // those keys were deleted meanwhile
	}
	w.keyOr(picked, err)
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

func (w *writer) keyOr(key []byte, err error) {
	switch {
	case err != nil:
		w.fail(textOfError(err))
	case key == nil:
		w.null()
	default:
		w.bulk(key)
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
	drawn = drawn[:min(len(drawn), maxKeyBytes)]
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
