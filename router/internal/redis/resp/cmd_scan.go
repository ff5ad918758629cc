package resp

import (
	"bytes"
	"fmt"
	"strconv"

	"github.com/dustin/go-humanize"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/glob"
	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/shard/collection"
)

// runScan serves SCAN: the keys after the cursor's position, in key order. A
// key that is there from the first call to the last is returned exactly once.
func runScan(l *listing, w *wire.Writer, args [][]byte) {
	c := l.conn
	o, errText := commands.ParseScan(args[1:])
	if errText != "" {
		w.Fail(errText)
		return
	}
	r := rangeOf(o.Match)
	r.limit = o.Count
	if o.Cursor != 0 {
		after, err := l.findCursor(o.Cursor)
		if err != nil {
			c.server.stats.cursorsLost.Add(1)
			l.exceed(w, fmt.Errorf("ERR unknown cursor %d: %w; restart with SCAN 0", o.Cursor, err))
			return
		}
		r.start = resumeKey(after, r.start)
	}
	page, err := l.walk(r, o)
	if err != nil {
		w.Refuse(commands.ReplyError(err))
		return
	}
	next := uint64(0)
	if page.more {
		next = c.server.cursors.add(c.caller.Owner(), position{namespace: c.namespace.ID, after: string(page.last), from: o.Cursor})
	}
	w.Array(2)
	w.Text(strconv.FormatUint(next, 10))
	l.prefetch(page.keys)
	writeKeys(w, page.keys)
}

// findCursor returns the key after which a scan resumes. It may wait for the router that holds the cursor.
func (l *listing) findCursor(id uint64) (after []byte, err error) {
	cursors := l.conn.server.cursors
	find := func() { after, err = cursors.find(id, l.conn.namespace.ID) }
	if l.job == nil || cursors.isOwn(id) {
		find()
	} else {
		l.job.Tx().Blocked(find)
	}
	return after, err
}

func writeKeys(w *wire.Writer, keys [][]byte) {
	w.Array(len(keys))
	for _, key := range keys {
		w.Bulk(key)
	}
}

// resumeKey returns the key at which a scan resumes, which is the smallest possible key above "after". If the scanned
// range begins beyond that key, resumeKey returns the start of the range.
func resumeKey(after, start []byte) []byte {
	next := append(after, 0)
	if bytes.Compare(next, start) < 0 {
		return start
	}
	return next
}

// rangeOf returns the key range that holds all matches of a pattern.
func rangeOf(g glob.Pattern) keyRange {
	prefix := g.Prefix()
	// Cut the prefix to the maximum key length. A pattern with a longer prefix matches no key anyway.
	prefix = prefix[:min(len(prefix), commands.MaxKeyBytes)]
	return keyRange{start: prefix, end: kvpb.PrefixEnd(prefix)}
}

// scanPage is what one call of SCAN found.
type scanPage struct {
	keys [][]byte
	last []byte // the last key looked at
	more bool
}

func (l *listing) walk(r keyRange, o commands.ScanOptions) (scanPage, error) {
	var page scanPage
	seen, size := 0, 0
	err := l.scan(r, func(key []byte, t collection.Type) bool {
		seen++
		page.last = key
		ofType := o.TypeName == nil || *o.TypeName == t.InRedis().String()
		if ofType && (o.Match.All() || o.Match.Matches(key)) {
			page.keys = append(page.keys, key)
			size += len(key)
		}
		page.more = seen == o.Count || size >= maxScanBytes
		return !page.more
	})
	return page, err
}

// runKeys serves KEYS, with the keys of one moment. The reply is buffered, so its size is limited.
func runKeys(l *listing, w *wire.Writer, args [][]byte) {
	c := l.conn
	pattern := glob.Pattern(args[1])
	var keys [][]byte
	size, tooMuch := 0, false
	defer func() { c.server.budget.Release(budget.Cost(size)) }()
	r := rangeOf(pattern)
	r.oneState = true
	err := l.scan(r, func(key []byte, _ collection.Type) bool {
		if !pattern.All() && !pattern.Matches(key) {
			return true
		}
		more := len(key) + wire.ArgOverhead
		if size+more > maxKeysBytes || !c.server.budget.TryGrow(size, size+more) {
			tooMuch = true
			return false
		}
		size += more
		keys = append(keys, key)
		return true
	})
	switch {
	case err != nil:
		w.Refuse(commands.ReplyError(err))
	case tooMuch:
		l.exceed(w, redislimit.Reply.Errorf("ERR KEYS exceeds the reply size limit (%s): use SCAN", humanize.IBytes(maxKeysBytes)))
	default:
		l.prefetch(keys)
		writeKeys(w, keys)
	}
}

func runDBSize(l *listing, w *wire.Writer, _ [][]byte) {
	n, err := l.count()
	if err != nil {
		w.Refuse(commands.ReplyError(err))
		return
	}
	w.Int(n)
}
