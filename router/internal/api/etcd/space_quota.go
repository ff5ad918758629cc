package etcd

import (
	"context"
	"errors"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	core "github.com/miruvor/miruvor/shard/etcd"
)

// recordBytes estimates what a record stores besides the prefix, a key and a value.
const recordBytes = 48

// addedBytes estimates the most that a command stores, which is reserved until the store has reported the true amount. It is zero
// for a command that must pass a full quota.
func (s *space) addedBytes(c *core.Command) int {
	if c.Kind == core.Grant {
		return 2 * (len(s.keys) + recordBytes)
	}
	return s.addedByTxn(&c.Txn)
}

func (s *space) addedByTxn(t *core.Txn) (most int) {
	for _, ops := range [...][]core.Op{t.Then, t.Else} {
		sum := 0
		for i := range ops {
			if op := &ops[i]; op.Kind == core.Put {
				sum += 2*(len(s.keys)+recordBytes+len(op.Key)) + maxValueOf(op)
			} else if op.Kind == core.Nested {
				sum += s.addedByTxn(op.Txn)
			}
		}
		most = max(most, sum)
	}
	return most
}

func maxValueOf(put *core.Op) int {
	if put.IgnoreValue {
		return core.MaxValue
	}
	return len(put.Value)
}

// checkQuotas follows each command of a client.
func (s *space) checkQuotas(ctx context.Context, adds bool) {
	caller := guard.From(ctx)
	if adds {
		if user := caller.NoteUnmeasuredQuota(); user != "" {
			s.log.Warn("a user's quota of storage does not apply in an etcd, where prefixes cannot be measured: give the namespace a quota",
				"user", user, "namespace", s.id.name)
		}
	}
	if caller.AtNamespaceQuota() && s.relieving.CompareAndSwap(false, true) {
		go s.relieveAs(caller)
	}
}

// relieveAs compacts down to quotaHistory. It does so again after each quotaPause while the quota is full and history is left, so
// the space returns even if the clients give up. Only the namespace's own quota may cause that, because others can fill the rest.
func (s *space) relieveAs(caller *guard.Caller) {
	ctx, cancel := context.WithTimeout(guard.With(context.Background(), caller), quotaPause)
	defer cancel()
	left, err := s.shortenHistory(ctx) // A failure needs no report, because a later command tries again.
	time.AfterFunc(quotaPause, func() {
		if err == nil && left && caller.AtNamespaceQuota() {
			s.relieveAs(caller)
		} else {
			s.relieving.Store(false)
		}
	})
}

// shortenHistory reports whether it has left any history.
func (s *space) shortenHistory(ctx context.Context) (left bool, _ error) {
	h, err := s.head(ctx)
	if err != nil {
		return false, err
	}
	revision, err := s.revisionAt(ctx, h, uint64(s.now().Add(-quotaHistory).UnixMilli()))
	if err == nil && revision > max(h.Floor, 1) {
		_, err = s.send(ctx, &core.Command{Kind: core.Compact, Revision: revision})
		if err == nil {
			s.log.Warn("compacted the history of an etcd that has reached its quota of storage: delete keys, or raise the quota",
				"namespace", s.id.name, "revision", revision, "history", quotaHistory)
		}
	}
	if errors.Is(err, rpctypes.ErrGRPCCompacted) { // by another router
		err = nil
	}
	return revision < h.Revision, err
}

// revisionAt returns the latest revision up to a time, or the floor. Each revision above the floor has a first change,
// apart from the one with which the etcd began, and those of skips.
func (s *space) revisionAt(ctx context.Context, h head, timeMs uint64) (int64, error) {
	low, high := max(h.Floor, 1), h.Revision
	for low < high {
		middle := high - (high-low)/2
		found, err := s.changes(ctx, h, []core.Position{{Revision: h.skips.LastChange(middle)}})
		if err != nil {
			return 0, err
		}
		if found[0] == nil || found[0].TimeMs <= timeMs {
			low = middle
		} else {
			high = middle - 1
		}
	}
	return low, nil
}
