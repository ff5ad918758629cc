package resp

import (
	"context"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/keyspace/functionkey"
	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/eval"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/internal/tenant/load"
)

const errFlushDisabled = "ERR flushing is disabled: start the router with --redis-allow-flush to allow FLUSHALL and FLUSHDB, " +
	"or use a namespace or a database other than 0"

func runFlushDB(l *listing, w *wire.Writer, args [][]byte) {
	l.flush(w, args, flushed{l.database.Prefix(), l.database.Ranges()})
}

func runFlushAll(l *listing, w *wire.Writer, args [][]byte) {
	l.flush(w, args, flushed{l.database.Namespace.Prefix(), functionkey.OtherKeys(l.database.Namespace)})
}

// flushed is the target of FLUSHDB or FLUSHALL: a database, or a namespace without its libraries. [listing.permitFlush] also
// leaves out its etcd.
type flushed struct {
	prefix []byte
	ranges []keyspace.Range
}

// flush implements FLUSHDB and FLUSHALL. In MULTI or a script it deletes each key in the job's commit. Otherwise it
// is a transaction of its own, which may have any number of keys (X62).
//
// It replies only when the deletion is complete, even with the option ASYNC, because the client's next command would
// have to wait for that.
func (l *listing) flush(w *wire.Writer, args [][]byte, what flushed) {
	if len(args) > 2 || (len(args) == 2 && wire.Lower(args[1]) != "async" && wire.Lower(args[1]) != "sync") {
		w.Fail(commands.ErrSyntax)
		return
	}
	spans, errText := l.permitFlush(what)
	if errText != "" {
		l.refusal = errText
		w.Fail(errText)
		return
	}
	l.effect = &guard.Effect{Target: prefixSpan(what.prefix).String()}
	if l.job != nil {
		if err := l.deleteInJob(spans); err != nil {
			w.Refuse(commands.ReplyError(err))
			return
		}
		w.OK()
		return
	}
	switch d := l.deleteSpans(what.prefix, spans); {
	case d == nil:
		w.OK()
	case d.Limit == string(redislimit.Level):
		l.flushAsJob(args)
	default:
		l.effect.Err = kvpb.Error(d)
		// A flush in doubt may still commit, and would delete what the connection's next commands write.
		l.conn.batch.order.inDoubt = l.conn.batch.order.on && d.Kind != kvpb.Kind_KIND_REFUSED
		w.Refuse(commands.ErrorOf(d))
	}
}

// flushAsJob serves a flush below level.Flushes, with the limits that it has in a script. The job replies and is audited.
func (l *listing) flushAsJob(args [][]byte) {
	c := l.conn
	l.effect = nil
	step := eval.ListingStep(invocation{c.last.Load(), args}.inJob(), l.database, c.writer.Proto)
	c.addPlan(c.planJob(c.jobs.StepJob(step)), 0)
	c.executeBatch()
}

// permitFlush returns the key ranges to delete, or the error reply. Database 0 of the root namespace also holds the
// keys of gRPC and HTTP clients, so flushing it needs Config.AllowFlush and an administrator.
func (l *listing) permitFlush(what flushed) (spans []guard.Span, errText string) {
	prefix, need := what.prefix, access.Write
	if len(prefix) == 0 {
		if !l.conn.server.config.AllowFlush {
			return nil, errFlushDisabled
		}
		need = access.Admin
	}
	if d := l.conn.caller.AuthorizeSpan(l.name, need, prefixSpan(prefix)); d != nil {
		return nil, commands.RefusalText(d)
	}
	if len(prefix) == 0 && !l.database.HasOthers() {
		return []guard.Span{{}}, ""
	}
	for _, r := range what.ranges {
		spans = append(spans, guard.Span(r))
	}
	return l.conn.caller.WithoutEtcd(spans), ""
}

func prefixSpan(prefix []byte) guard.Span {
	return guard.Span{Start: prefix, End: kvpb.PrefixEnd(prefix)}
}

// deleteSpans deletes the keys in the spans, which all have the prefix.
func (l *listing) deleteSpans(prefix []byte, spans []guard.Span) (d *kvpb.ErrorDetail) {
	c := l.conn
	if c.tracker != nil {
		c.tracker.Flush()
	}
	if len(prefix) == 0 {
		c.server.config.Log.Warn("deleting all keys for FLUSHALL or FLUSHDB", "client", c.net.RemoteAddr())
	}
	c.sampleWhole(c.ctx, load.Use{Key: prefix, IsPrefix: true, Writes: 1}, func(ctx context.Context) {
		d = c.server.config.Store.Flush(ctx, rangesOf(spans))
	})
	return d
}
