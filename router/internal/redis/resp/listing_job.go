package resp

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/optimistic"
	"github.com/miruvor/miruvor/router/internal/redis/script"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/collection"
	shardcmd "github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

// This file runs commands such as SCAN inside MULTI and scripts. Such a command scans the stores, and corrects the
// result with what the transaction has already read or written. The commit compares the scanned ranges (X61).

// exceed writes the error reply of a command that has exceeded a limit. If the command runs in a job, the job will
// commit nothing.
func (l *listing) exceed(w *wire.Writer, err error) {
	if l.job != nil {
		l.job.NoteLimit(err)
	}
	w.Refuse(err)
}

// scanInJob visits the keys in the given sorted spans, as the job's transaction sees them. The keys include their
// database's prefix. Of r, only the direction and the limit are used.
func (l *listing) scanInJob(spans guard.Spans, r keyRange, visit visitFunc) error {
	compare := bytes.Compare
	if r.reverse {
		compare = func(a, b []byte) int { return bytes.Compare(b, a) }
	}
	var used []optimistic.UsedKey
	for u := range l.job.Tx().Used() {
		if spans.Contains(u.Key) && !l.database.Hides(u.Key) {
			used = append(used, u)
		}
	}
	slices.SortFunc(used, func(a, b optimistic.UsedKey) int { return compare(a.Key, b.Key) })
	if r.limit > 0 {
		r.limit += len(used) // The transaction may have deleted each of them.
	}
	more := true
	// Merge two sorted lists: the keys from the stores, and the keys that the transaction has used (read or written).
	// For a key in both lists, the transaction's state wins.
	//
	// visitUsed(k) visits the remaining used keys up to and including k, and reports whether k was among them.
	// visitUsed(nil) visits all that remain.
	visitUsed := func(stored []byte) (found bool) {
		for ; more && len(used) > 0 && (stored == nil || compare(used[0].Key, stored) <= 0); used = used[1:] {
			found = bytes.Equal(used[0].Key, stored)
			more = !used[0].Exists || visit(used[0].Key, used[0].Type)
		}
		return found
	}
	err := l.scanStores(spans, r, func(full []byte, t collection.Type) bool {
		if found := visitUsed(full); more && !found {
			more = visit(full, t)
		}
		return more
	})
	if err == nil {
		visitUsed(nil)
	}
	return err
}

// scanStores scans the stores for a job, and makes its commit compare the spans as far as the scan has come. The scan has
// a time limit, because the other jobs of the round wait for it. If the scan fails, the whole job fails, so that it
// does not commit only some of its commands.
func (l *listing) scanStores(spans []guard.Span, r keyRange, visit visitFunc) (err error) {
	j, limit := l.job, l.conn.server.config.RunTime
	ctx, cancel := context.WithTimeout(transact.WithFreeze(j.Context(), j.Tx().FreezeID()), limit)
	defer cancel()
	seen, passed := j.Tx().BeginListing(), keyspace.Range{}
	j.Tx().Blocked(func() {
		err = l.scanSpans(ctx, slices.Clone(spans), r, func(record *kvpb.Record) bool {
			l.err = seen.Add(record)
			if l.err == nil && visit(record.Key, collection.Type(record.Type)) {
				return true
			}
			passed = keyspace.Range{End: append(bytes.Clone(record.Key), 0)}
			if r.reverse {
				passed = keyspace.Range{Start: bytes.Clone(record.Key)}
			}
			return false
		})
	})
	switch {
	case l.err != nil:
	case err == nil:
		l.err = seen.End(passed.Within(l.ownRanges(spans)))
	case j.Context().Err() != nil:
		l.err = context.Cause(j.Context())
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		l.err = script.Exceeded(redislimit.Time, "ERR '%s' exceeded the time limit of %v; nothing was written: send it outside MULTI and scripts",
			l.name, limit)
	default:
		l.err = err
	}
	return l.err
}

// prefetch reads the keys that a job has listed, because a script usually goes on to use them.
func (l *listing) prefetch(keys [][]byte) {
	if l.job != nil && l.err == nil {
		l.err = l.job.Tx().Prefetch(l.database.Keys(keys))
	}
}

// deleteInJob deletes the keys in the given spans, as part of the job's transaction. It fails if they are too many
// for one transaction. The caller must have checked the user's rights.
func (l *listing) deleteInJob(spans []guard.Span) error {
	all := *l
	// A scan normally hides the keys of other databases. Turn that off, because every key in the spans must be
	// deleted.
	all.database = commands.NewDatabase(l.database.Keyspace, false)
	var keys [][]byte
	err := all.scanInJob(spans, keyRange{}, func(full []byte, _ collection.Type) bool {
		keys = append(keys, full)
		return len(keys) <= optimistic.MaxKeys
	})
	l.err = all.err
	if err != nil {
		return err
	}
	// Fail if the scan above has stopped early because there are too many keys. Without this check, the command could
	// delete only some keys and report success. The transaction's own key limit does not prevent that, because it is
	// higher.
	if len(keys) > optimistic.MaxKeys {
		limit, remedy := redislimit.Commit, "send it outside MULTI and scripts"
		if l.job.IsOneCommand() { // see flushAsJob
			limit, remedy = redislimit.Level, fmt.Sprintf("that needs feature level %d: %s", level.Flushes, level.Remedy)
		}
		l.err = script.Exceeded(limit, "ERR '%s' would delete more than %d keys; nothing was written: %s", l.name, optimistic.MaxKeys, remedy)
		return l.err
	}
	l.err = l.job.Tx().Prefetch(keys)
	for ; l.err == nil && len(keys) > 0; keys = keys[1:] {
		deletion := write.Write{Op: shardcmd.Delete, Key: keys[0]}
		_, l.err = l.job.Do(commands.KeyRequest{Request: deletion.Request(), Key: keys[0], Write: true})
		l.job.ChargeRequests(1)
	}
	return l.err
}
