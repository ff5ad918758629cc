package resp

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"strconv"

	"github.com/dustin/go-humanize"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/resp/commands"
	"github.com/miruvor/miruvor/router/resp/wire"
	"github.com/miruvor/miruvor/shard/collection"
)

const (
	// Size limit of one SCAN call, regardless of COUNT.
	maxScanBytes = 1 << 20
	// Size limit of a KEYS reply.
	maxKeysBytes = 64 << 20
)

// runScan serves SCAN: the keys after the cursor's position, in key order. A
// key that is there from the first call to the last is returned exactly once.
func runScan(c *conn, w *wire.Writer, args [][]byte) {
	o, errText := commands.ParseScan(args[1:])
	if errText != "" {
		w.Fail(errText)
		return
	}
	r := rangeOf(o.Match)
	r.KeysOnly = true
	r.Limit = uint64(o.Count)
	if o.Cursor != 0 {
		after, ok := c.server.cursors.find(o.Cursor)
		if !ok {
			c.server.stats.cursorsLost.Add(1)
			w.Fail(fmt.Sprintf("ERR unknown cursor %d: it belongs to another router or was evicted; restart with SCAN 0", o.Cursor))
			return
		}
		r.Start = resumeKey(after, r.Start)
	}
	page, err := c.walk(r, o)
	if err != nil {
		w.Fail(commands.TextOfError(err))
		return
	}
	next := uint64(0)
	if page.more {
		next = c.server.cursors.add(c.caller.Owner(), page.last, o.Cursor)
	}
	w.Array(2)
	w.Text(strconv.FormatUint(next, 10))
	w.Array(len(page.keys))
	for _, key := range page.keys {
		w.Bulk(key)
	}
}

// resumeKey returns the first possible key past after, in a range that begins at start.
func resumeKey(after, start []byte) []byte {
	next := append(after, 0)
	if bytes.Compare(next, start) < 0 {
		return start
	}
	return next
}

// rangeOf returns the key range that holds all matches of a pattern.
func rangeOf(g commands.Glob) *kvpb.ScanRequest {
	prefix := g.Prefix()
	if len(prefix) == 0 {
		return &kvpb.ScanRequest{}
	}
	if len(prefix) > commands.MaxKeyBytes {
		prefix = prefix[:commands.MaxKeyBytes] // no key is so long, and none will match
	}
	return &kvpb.ScanRequest{Start: prefix, End: kvpb.PrefixEnd(prefix)}
}

// scanPage is what one call of SCAN found.
type scanPage struct {
	keys [][]byte
	last []byte // the last key looked at
	more bool
}

func (c *conn) walk(r *kvpb.ScanRequest, o commands.ScanOptions) (scanPage, error) {
	var page scanPage
	if len(r.End) > 0 && bytes.Compare(r.Start, r.End) >= 0 {
		return page, nil // the cursor is past all matches
	}
	seen, size := 0, 0
	err := c.scan(r, func(record *kvpb.Record) bool {
		seen++
		page.last = record.Key
		ofType := o.TypeName == nil || *o.TypeName == collection.Type(record.Type).String()
		if ofType && (o.Match.All() || o.Match.Matches(record.Key)) {
			page.keys = append(page.keys, record.Key)
			size += len(record.Key)
		}
		page.more = seen == o.Count || size >= maxScanBytes
		return !page.more
	})
	return page, err
}

// runKeys serves KEYS. The reply is buffered, so its size is limited.
func runKeys(c *conn, w *wire.Writer, args [][]byte) {
	pattern := commands.Glob(args[1])
	r := rangeOf(pattern)
	r.KeysOnly = true
	var keys [][]byte
	size, tooMuch := 0, false
	defer func() { c.server.budget.Release(budget.Cost(size)) }()
	err := c.scan(r, func(record *kvpb.Record) bool {
		if !pattern.All() && !pattern.Matches(record.Key) {
			return true
		}
		more := len(record.Key) + wire.ArgOverhead
		if size+more > maxKeysBytes || !c.server.budget.TryGrow(size, size+more) {
			tooMuch = true
			return false
		}
		size += more
		keys = append(keys, record.Key)
		return true
	})
	switch {
	case err != nil:
		w.Fail(commands.TextOfError(err))
	case tooMuch:
		w.Fail(fmt.Sprintf("ERR KEYS exceeds the reply size limit (%s): use SCAN", humanize.IBytes(maxKeysBytes)))
	default:
		w.Array(len(keys))
		for _, key := range keys {
			w.Bulk(key)
		}
	}
}

// runDBSize counts the keys by walking over all of them.
func runDBSize(c *conn, w *wire.Writer, _ [][]byte) {
	n, err := c.countKeys()
	if err != nil {
		w.Fail(commands.TextOfError(err))
		return
	}
	w.Int(n)
}

func (s *Server) count(ctx context.Context) (n int64, err error) {
	err = s.config.Store.Scan(ctx, &kvpb.ScanRequest{KeysOnly: true}, func(*kvpb.Record) bool {
		n++
		return n < math.MaxInt64
	})
	return n, err
}
