package resp

import (
	"context"
	"errors"
	"slices"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/eval"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/internal/tenant/load"
	"github.com/miruvor/miruvor/shard/collection"
)

// listing is one call of a command such as SCAN or FLUSHDB, which works on a whole database. The command sees keys as
// the client does, without the database's prefix.
type listing struct {
	conn     *conn
	database *commands.Database
	name     string // the command's name
	// job is the job in which the command runs (listing_job.go). It is nil outside MULTI and scripts.
	job *eval.Job
	// Inside MULTI or a script, the command runs as part of a job. If one of its reads, writes or scans fails, err
	// holds the error, and the job's run is aborted.
	err     error
	refusal string // the error reply if a FLUSHDB or FLUSHALL is not allowed
	// effect is what the command has done, for the audit log.
	effect *guard.Effect
}

// keyRange is a range of a database's keys. Its bounds do not include the database's prefix.
type keyRange struct {
	start, end []byte // The range is [start, end). If either is empty, that side has no bound.
	reverse    bool
	limit      int // how many keys are probably needed; zero means all
	// oneState asks for the keys of one moment, and excludes "reverse". A job has that anyway, by its commit.
	oneState bool
}

// visitFunc is called for each key of a scan. It returns false to stop the scan.
type visitFunc func(key []byte, t collection.Type) bool

// scan visits keys in key order. It silently skips the keys that the user may not read. Refusing the command instead
// would break Redis clients, which expect to be able to SCAN a whole database.
func (l *listing) scan(r keyRange, visit visitFunc) error {
	spans, d := l.conn.caller.Readable(l.name)
	if d != nil {
		return kvpb.Error(d)
	}
	spans = l.database.Span(r.start, r.end).Within(spans)
	if l.job != nil {
		return l.scanInJob(spans, r, func(full []byte, t collection.Type) bool { return visit(l.database.Name(full), t) })
	}
	return l.conn.whileConnected(func(ctx context.Context) error {
		each := func(record *kvpb.Record) bool {
			return visit(l.database.Name(record.Key), collection.Type(record.Type))
		}
		if r.oneState {
			return l.scanOneState(ctx, spans, r.limit, each)
		}
		return l.scanSpans(ctx, spans, r, each)
	})
}

// scanOneState is like scanSpans, but visits the keys that existed at one moment.
func (l *listing) scanOneState(ctx context.Context, spans []guard.Span, limit int, visit func(*kvpb.Record) bool) error {
	ranges := l.ownRanges(spans)
	if len(ranges) == 0 {
		return nil
	}
	return explainState(l.conn.server.config.Store.ListKeys(ctx, ranges, limit, visit))
}

// explainState adds the remedy to the error of a read that has got no snapshot, or has lost it.
func explainState(err error) error {
	d := kvpb.DetailOf(err)
	if d.GetReason() != kvpb.Reason_REASON_CUT_LOST && d.GetReason() != kvpb.Reason_REASON_QUOTA_EXCEEDED {
		return err
	}
	return kvpb.Errorf(kvpb.Reason_REASON_BUSY, "the keys could not be read at one moment (%s): try again, or use SCAN", d.Message)
}

// scanSpans visits the stored keys in the given sorted spans. The keys include their database prefix. Of r, only the
// direction and the limit are used.
//
// Database 0 of the root namespace has no prefix, so its spans can include ranges that are reserved for other
// databases. The scan skips a reserved range when it meets a key there. Cutting these ranges out in advance would
// give more spans, and each span costs a request to all shards.
func (l *listing) scanSpans(ctx context.Context, spans []guard.Span, r keyRange, visit func(*kvpb.Record) bool) error {
	for more := true; more && len(spans) > 0; {
		at := 0
		if r.reverse {
			at = len(spans) - 1
		}
		s, hidden := spans[at], []byte(nil)
		request := &kvpb.ScanRequest{Start: s.Start, End: s.End, Limit: uint64(r.limit), Reverse: r.reverse, KeysOnly: true}
		err := l.conn.server.config.Store.Scan(ctx, request, func(record *kvpb.Record) bool {
			if l.database.Hides(record.Key) {
				hidden = record.Key
				return false
			}
			more = visit(record)
			return more
		})
		if err != nil {
			return err
		}
		spans = slices.Replace(spans, at, at+1, beyond(s, hidden, r.reverse)...)
	}
	return nil
}

// beyond returns the part of the span s that remains to be scanned. A scan stops early when it meets a key in a range
// that is reserved for other databases. The argument "hidden" is this key, and the result is the part of s beyond the
// reserved range. If "hidden" is nil, nothing remains.
func beyond(s guard.Span, hidden []byte, reverse bool) []guard.Span {
	if hidden == nil {
		return nil
	}
	ranges := keyspace.ReservedRanges()
	skipped := ranges[slices.IndexFunc(ranges, func(r keyspace.Range) bool { return r.Contains(hidden) })]
	if reverse {
		return s.Within([]guard.Span{{End: skipped.Start}})
	}
	return s.Within([]guard.Span{{Start: skipped.End}})
}

// ownRanges returns the spans without the keys that the database hides.
func (l *listing) ownRanges(spans []guard.Span) (own []keyspace.Range) {
	if l.database.Keyspace != (keyspace.Keyspace{}) || !l.database.HasOthers() {
		return rangesOf(spans)
	}
	for _, s := range spans {
		own = append(own, keyspace.Range(s).Within(l.database.Ranges())...)
	}
	return own
}

func rangesOf(spans []guard.Span) (ranges []keyspace.Range) {
	for _, s := range spans {
		ranges = append(ranges, keyspace.Range(s))
	}
	return ranges
}

// count counts the keys that the user may read, at one moment. In database 0 of the root namespace, concurrent calls by users who
// may read all keys can share one scan.
func (l *listing) count() (n int64, err error) {
	spans, d := l.conn.caller.Readable(l.name)
	if d != nil {
		return 0, kvpb.Error(d)
	}
	if n, err := l.readCounter(spans); !errors.Is(err, guard.ErrNoCounters) {
		return n, err
	}
	if l.job != nil || l.database.Keyspace != (keyspace.Keyspace{}) || !spans[0].All() {
		err = l.scan(keyRange{oneState: true}, counting(&n))
		return n, err
	}
	err = l.conn.whileConnected(func(ctx context.Context) (err error) {
		l.conn.sampleWhole(guard.Trusted(ctx), load.Use{IsPrefix: true, Reads: 1}, func(ctx context.Context) {
			n, err = l.conn.server.keyCounter.count(ctx, l.countAll)
		})
		return err
	})
	return n, err
}

func (l *listing) countAll(ctx context.Context) (n int64, err error) {
	err = l.scanOneState(ctx, []guard.Span{{}}, 0, func(*kvpb.Record) bool { n++; return true })
	return n, err
}

// readCounter returns the number of keys in the database. It reads counters that the shards keep, which saves a scan.
// It returns ErrNoCounters in any of these cases:
//   - The command runs in a job, whose uncommitted writes must be counted too.
//   - The database is in the root namespace.
//   - The user may read only some of the keys.
func (l *listing) readCounter(readable guard.Spans) (n int64, err error) {
	k := l.database.Keyspace
	if l.job != nil || k.Namespace.IsRoot() || !readable.Covers(spansOf(k)) {
		return 0, guard.ErrNoCounters
	}
	l.conn.sampleWhole(l.conn.ctx, load.Use{Key: k.Prefix(), IsPrefix: true, Reads: 1}, func(ctx context.Context) {
		n, err = l.conn.server.config.Store.CountKeys(ctx, k)
	})
	return n, explainState(err)
}

func counting(n *int64) visitFunc {
	return func([]byte, collection.Type) bool {
		*n++
		return true
	}
}
