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
	"github.com/miruvor/miruvor/shard/collection"
)

const (
	defaultScanCount = 10
	// Limits of one SCAN call, regardless of COUNT, which is only a hint in Redis too.
	maxScanCount = 10_000
	maxScanBytes = 1 << 20
	// Size limit of a KEYS reply.
	maxKeysBytes = 64 << 20
)

// scanOptions holds the arguments of SCAN.
type scanOptions struct {
	cursor   uint64
	count    int
	match    glob
	typeName *string // of TYPE; an unknown one matches no key
}

// parseScanOptions reads the arguments of HSCAN, SSCAN or ZSCAN from the cursor on.
func parseScanOptions(args [][]byte) (scanOptions, string) {
	o, errText := parseScan(args)
	if errText == "" && o.typeName != nil {
		return o, errSyntax
	}
	return o, errText
}

// parseScan reads the arguments of SCAN from the cursor on.
func parseScan(args [][]byte) (scanOptions, string) {
	o := scanOptions{count: defaultScanCount, match: glob("*")}
	var ok bool
	o.cursor, ok = parseCursor(args[0])
	if !ok {
		return o, "ERR invalid cursor"
	}
	for i := 1; i < len(args); i += 2 {
		if i+1 == len(args) {
			return o, errSyntax
		}
		arg := args[i+1]
		switch lower(args[i]) {
		case "count":
			n, ok := parseInt(arg)
			if !ok {
				return o, errNotInteger
			}
			if n < 1 {
				return o, errSyntax
			}
			o.count = int(min(n, maxScanCount))
		case "match":
			o.match = arg
		case "type":
			o.typeName = new(lower(arg))
		default:
			return o, errSyntax
		}
	}
	return o, ""
}

// parseCursor reads a number as strtoul does, but for blanks.
func parseCursor(arg []byte) (uint64, bool) {
	digits := bytes.TrimLeft(arg, "+-")
	if len(arg)-len(digits) > 1 {
		return 0, false
	}
	n, err := strconv.ParseUint(string(digits), 10, 64)
	return n, err == nil
}

// runScan serves SCAN: the keys after the cursor's position, in key order. A
// key that is there from the first call to the last is returned exactly once.
func runScan(c *conn, w *writer, args [][]byte) {
	o, errText := parseScan(args[1:])
	if errText != "" {
		w.fail(errText)
		return
	}
	r := rangeOf(o.match)
	r.KeysOnly = true
	r.Limit = uint64(o.count)
	if o.cursor != 0 {
		after, ok := c.server.cursors.find(o.cursor)
		if !ok {
			c.server.stats.cursorsLost.Add(1)
			w.fail(fmt.Sprintf("ERR unknown cursor %d: it belongs to another router or was evicted; restart with SCAN 0", o.cursor))
			return
		}
		r.Start = resumeKey(after, r.Start)
	}
	page, err := c.walk(r, o)
	if err != nil {
		w.fail(textOfError(err))
		return
	}
	next := uint64(0)
	if page.more {
		next = c.server.cursors.add(c.caller.Owner(), page.last, o.cursor)
	}
	w.array(2)
	w.text(strconv.FormatUint(next, 10))
	w.array(len(page.keys))
	for _, key := range page.keys {
		w.bulk(key)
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
func rangeOf(g glob) *kvpb.ScanRequest {
	prefix := g.prefix()
	if len(prefix) == 0 {
		return &kvpb.ScanRequest{}
	}
	if len(prefix) > maxKeyBytes {
		prefix = prefix[:maxKeyBytes] // no key is so long, and none will match
	}
	return &kvpb.ScanRequest{Start: prefix, End: kvpb.PrefixEnd(prefix)}
}

// scanPage is what one call of SCAN found.
type scanPage struct {
	keys [][]byte
	last []byte // the last key looked at
	more bool
}

func (c *conn) walk(r *kvpb.ScanRequest, o scanOptions) (scanPage, error) {
	var page scanPage
	if len(r.End) > 0 && bytes.Compare(r.Start, r.End) >= 0 {
		return page, nil // the cursor is past all matches
	}
	seen, size := 0, 0
	err := c.scan(r, func(record *kvpb.Record) bool {
		seen++
		page.last = record.Key
		ofType := o.typeName == nil || *o.typeName == collection.Type(record.Type).String()
		if ofType && (o.match.all() || o.match.matches(record.Key)) {
			page.keys = append(page.keys, record.Key)
			size += len(record.Key)
		}
		page.more = seen == o.count || size >= maxScanBytes
		return !page.more
	})
	return page, err
}

// runKeys serves KEYS. The reply is buffered, so its size is limited.
func runKeys(c *conn, w *writer, args [][]byte) {
	pattern := glob(args[1])
	r := rangeOf(pattern)
	r.KeysOnly = true
	var keys [][]byte
	size, tooMuch := 0, false
	defer func() { c.server.budget.Release(budget.Cost(size)) }()
	err := c.scan(r, func(record *kvpb.Record) bool {
		if !pattern.all() && !pattern.matches(record.Key) {
			return true
		}
		more := len(record.Key) + argOverhead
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
		w.fail(textOfError(err))
	case tooMuch:
		w.fail(fmt.Sprintf("ERR KEYS exceeds the reply size limit (%s): use SCAN", humanize.IBytes(maxKeysBytes)))
	default:
		w.array(len(keys))
		for _, key := range keys {
			w.bulk(key)
		}
	}
}

// runDBSize counts the keys by walking over all of them.
func runDBSize(c *conn, w *writer, _ [][]byte) {
	n, err := c.countKeys()
	if err != nil {
		w.fail(textOfError(err))
		return
	}
	w.int(n)
}

func (s *Server) count(ctx context.Context) (n int64, err error) {
	err = s.config.Store.Scan(ctx, &kvpb.ScanRequest{KeysOnly: true}, func(*kvpb.Record) bool {
		n++
		return n < math.MaxInt64
	})
	return n, err
}
