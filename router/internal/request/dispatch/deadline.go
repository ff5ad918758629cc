package dispatch

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/routing/retry"
	"github.com/miruvor/miruvor/shard/partition"
)

// deadlineError describes why the request ran out of time, based on its last failed attempt.
func (f *flight) deadlineError() *kvpb.ErrorDetail {
	waited := time.Since(f.began).Round(time.Millisecond)
	if f.attempts.LastErr == nil {
		return kvpb.Detail(kvpb.Reason_REASON_DEADLINE, "the deadline passed before the request could be sent")
	}
	switch {
	case f.attempts.WaitsAtStore():
		d := f.detail(f.attempts.LastErr.Reason, "for %v, the whole time allowed: %s", waited, f.attempts.LastErr.Message)
		d.RetryAfterMs = f.attempts.LastErr.RetryAfterMs
		return d
	case f.attempts.Kind == retry.AtStore:
		return f.detail(kvpb.Reason_REASON_NO_QUORUM, "only store %d has shard %d of the cut, and it did not answer within %v: %s",
			f.attempts.Store, f.attempts.Route.Shard, waited, f.attempts.LastErr.Message)
	default:
		d := f.detail(kvpb.Reason_REASON_NO_QUORUM, "shard %d has no leader that could be reached within %v: %s",
			f.attempts.Route.Shard, waited, f.describeOutage())
		d.Store = 0
		return d
	}
}

// unansweredError describes a deadline that has passed during an attempt. A store keeps a request waiting at a lock, so
// the earlier refusal is then the real cause.
func (f *flight) unansweredError() *kvpb.ErrorDetail {
	a, reason := &f.attempts, kvpb.Reason_REASON_DEADLINE
	if a.Writes() {
		reason = kvpb.Reason_REASON_DEADLINE_PASSED
	}
	d := f.detail(reason, "store %d had not answered for shard %d when the deadline passed", a.Store, a.Route.Shard)
	if f.metLock && a.LastErr.GetReason() == kvpb.Reason_REASON_BUSY {
		d.Message += "; its last answer was: " + a.LastErr.Message
	}
	return d
}

// explainLock rewrites the refusal for a lock that cannot be resolved, because the transaction's home has no leader (X7).
func (f *flight) explainLock(d *kvpb.ErrorDetail) {
	home := f.dispatcher.cache.Table().FindHash(partition.Hash(d.Lock.GetAttempt().GetHome()))
	if home.Leaderless {
		d.Message = fmt.Sprintf("a transaction has locked the key, or a range around it, and cannot end while shard %d has no leader: "+
			"see miructl cluster health", home.Shard)
	}
}

// describeOutage names the shard's unreachable stores, such as "stores 2 and 3 unreachable for
// 14s".
func (f *flight) describeOutage() string {
	var unreachable []ident.StoreID
	var shortest time.Duration
	for _, store := range f.attempts.Route.Stores {
		down := (*callstream.DownError)(nil)
		if !errors.As(f.dispatcher.pool.Err(store), &down) {
			continue
		}
		if since := time.Since(down.Since); len(unreachable) == 0 || since < shortest {
			shortest = since
		}
		unreachable = append(unreachable, store)
	}
	last := "the last answer was: " + f.attempts.LastErr.Message
	if len(unreachable) == 0 {
		return last
	}
	return fmt.Sprintf("%s unreachable for %v; %s", nameStores(unreachable), shortest.Round(time.Second), last)
}

// nameStores writes "store 2", "stores 2 and 3", "stores 1, 2 and 3".
func nameStores(ids []ident.StoreID) string {
	names := make([]string, len(ids))
	for i, id := range ids {
		names[i] = id.String()
	}
	if len(names) == 1 {
		return "store " + names[0]
	}
	return "stores " + strings.Join(names[:len(names)-1], ", ") + " and " + names[len(names)-1]
}
