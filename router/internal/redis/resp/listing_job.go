package resp

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/optimistic"
	"github.com/miruvor/miruvor/router/internal/redis/script"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/shard/collection"
	shardcmd "github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/write"
)

// In MULTI and scripts, a command such as SCAN scans the stores, and corrects the result with the keys that its
// transaction has used. The keys in its reply become reads of the transaction, so they exist for the later commands.
// The commit does not check the scanned ranges, so the command may miss a key that another client creates meanwhile.

// exceed writes the error reply of a command that a limit refuses. In a job it also records the refusal with
// Job.NoteLimit.
func (l *listing) exceed(w *wire.Writer, errText string) {
	if l.job != nil {
		l.job.NoteLimit(errText)
	}
	w.Fail(errText)
}

// scanInJob visits the keys in the given sorted spans, as the job's transaction sees them. The keys include their
// database's prefix.
func (l *listing) scanInJob(spans guard.Spans, reverse bool, visit visitFunc) error {
	compare := bytes.Compare
	if reverse {
		compare = func(a, b []byte) int { return bytes.Compare(b, a) }
	}
	var used []optimistic.UsedKey
	for u := range l.job.Tx().Used() {
		if spans.Contains(u.Key) && !l.database.Hides(u.Key) {
			used = append(used, u)
		}
	}
	slices.SortFunc(used, func(a, b optimistic.UsedKey) int { return compare(a.Key, b.Key) })
	more := true
	// visitUsed visits the keys that the transaction has used, up to and including the given key from the stores.
	// With nil it visits all remaining keys. It reports whether the given key was among the visited keys.
	visitUsed := func(stored []byte) (found bool) {
		for ; more && len(used) > 0 && (stored == nil || compare(used[0].Key, stored) <= 0); used = used[1:] {
			found = bytes.Equal(used[0].Key, stored)
			more = !used[0].Exists || visit(used[0].Key, used[0].Type)
		}
		return found
	}
	err := l.scanStores(spans, reverse, func(full []byte, t collection.Type) bool {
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

// scanStores scans the stores for a job. The scan has a time limit, because the other jobs of the round wait for it.
// A failure ends the job, because the job's other commands must not commit without the scanning command.
func (l *listing) scanStores(spans []guard.Span, reverse bool, visit visitFunc) (err error) {
	j, limit := l.job, l.conn.server.config.RunTime
	ctx, cancel := context.WithTimeout(j.Context(), limit)
	defer cancel()
	j.Tx().Blocked(func() { err = l.scanSpans(ctx, slices.Clone(spans), keyRange{reverse: reverse}, visit) })
	switch {
	case err == nil:
	case j.Context().Err() != nil:
		l.err = context.Cause(j.Context())
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		l.err = script.Error(fmt.Sprintf("ERR '%s' exceeded the time limit of %v; nothing was written: send it outside MULTI and scripts", l.name, limit))
	default:
		l.err = err
	}
	return err
}

// confirm reads the given keys in the job's transaction, and returns those that exist. Outside a job it returns all
// the keys.
func (l *listing) confirm(keys [][]byte) [][]byte {
	if l.job == nil || l.err != nil {
		return keys
	}
	l.err = l.job.Tx().Prefetch(l.database.Keys(keys))
	return slices.DeleteFunc(keys, func(key []byte) bool { return !l.exists(l.database.Key(key)) })
}

func (l *listing) exists(full []byte) bool {
	if l.err != nil {
		return false
	}
	var response *kvpb.Response
	response, l.err = l.job.Tx().Do(&kvpb.Request{Call: &kvpb.Request_Get{Get: &kvpb.GetRequest{Key: full, OmitValue: true}}})
	return response.GetGet().GetFound()
}

// deleteInJob deletes the keys in the given spans as part of the job's transaction, whose size limits apply. The
// caller has checked the user's rights.
func (l *listing) deleteInJob(spans []guard.Span) error {
	all := *l
	// This Database filters out no keys, because the spans hold only keys that must be deleted.
	all.database = commands.NewDatabase(l.database.Keyspace, false)
	var keys [][]byte
	err := all.scanInJob(spans, false, func(full []byte, _ collection.Type) bool {
		keys = append(keys, full)
		return len(keys) <= optimistic.MaxKeys
	})
	l.err = all.err
	if err != nil {
		return err
	}
	// The scan has stopped at the limit, so the list of keys may be incomplete. Refuse here, because a job that is
	// allowed more keys would delete the listed keys and leave the rest.
	if len(keys) > optimistic.MaxKeys {
		l.err = l.job.Tx().TooManyKeys(optimistic.MaxKeys)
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
