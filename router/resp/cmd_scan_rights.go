package resp

import (
	"context"
	"slices"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/guard"
)

// scan yields records in key order until yield has enough. It skips the keys that the user may
// not read, because Redis clients expect SCAN to work without a prefix.
func (c *conn) scan(r *kvpb.ScanRequest, yield func(*kvpb.Record) bool) error {
	spans, d := c.caller.Readable(c.last.Load().Name)
	if d != nil {
		return kvpb.Error(d)
	}
	spans = guard.Span{Start: r.Start, End: r.End}.Within(spans)
	if r.Reverse {
		slices.Reverse(spans)
	}
	return c.whileConnected(func(ctx context.Context) error {
		more := true
		for _, s := range spans {
			part := &kvpb.ScanRequest{Start: s.Start, End: s.End, Limit: r.Limit, Reverse: r.Reverse, KeysOnly: r.KeysOnly}
			err := c.server.config.Store.Scan(ctx, part, func(record *kvpb.Record) bool {
				c.noticeKey(record.Key)
				more = yield(record)
				return more
			})
			if err != nil || !more {
				return err
			}
		}
		return nil
	})
}

// countKeys counts the keys that the user may read. Users who may read all keys share a scan.
func (c *conn) countKeys() (n int64, err error) {
	spans, d := c.caller.Readable("dbsize")
	switch {
	case d != nil:
		err = kvpb.Error(d)
	case spans[0].All():
		err = c.whileConnected(func(ctx context.Context) (err error) {
			n, err = c.server.keyCounter.count(guard.Trusted(ctx), c.server.count)
			return err
		})
	default:
		err = c.scan(&kvpb.ScanRequest{KeysOnly: true}, func(*kvpb.Record) bool {
			n++
			return true
		})
	}
	return n, err
}
