package etcd

import (
	"context"

	core "github.com/miruvor/miruvor/shard/etcd"
)

// recordBytes estimates what a record stores besides the prefix, a key and a value.
const recordBytes = 48

// addedBytes estimates what a command stores. It is zero for one that must pass a full quota.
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
				sum += 2*(len(s.keys)+recordBytes+len(op.Key)) + len(op.Value)
			} else if op.Kind == core.Nested {
				sum += s.addedByTxn(op.Txn)
			}
		}
		most = max(most, sum)
	}
	return most
}

// relieve compacts down to quotaHistory, after the quota has refused a write. A failure needs no report, because a
// later refusal tries again.
func (s *space) relieve(ctx context.Context) {
	now, last := s.now(), s.relievedAt.Load()
	if (last != nil && now.Sub(*last) < quotaPause) || !s.relievedAt.CompareAndSwap(last, &now) {
		return
	}
	h, err := s.head(ctx)
	if err != nil {
		return
	}
	if revision, err := s.revisionAt(ctx, h, uint64(now.Add(-quotaHistory).UnixMilli())); err == nil && revision > max(h.Floor, 1) {
		_, _ = s.send(ctx, &core.Command{Kind: core.Compact, Revision: revision})
	}
}

// revisionAt returns the latest revision up to a time, or the floor. Each revision above the floor has a first change,
// apart from the one with which the etcd began.
func (s *space) revisionAt(ctx context.Context, h head, timeMs uint64) (int64, error) {
	low, high := max(h.Floor, 1), h.Revision
	for low < high {
		middle := high - (high-low)/2
		found, err := s.changes(ctx, h, []core.Position{{Revision: middle}})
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
