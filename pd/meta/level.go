package meta

import (
	"context"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Level returns the cluster's feature level. It fails if this release does not support that level.
func (t *Term) Level(ctx context.Context) (level.Level, error) { return readLevel(ctx, t.etcd) }

func readLevel(ctx context.Context, etcd *clientv3.Client) (level.Level, error) {
	n, err := readNumber(ctx, etcd, formatKey)
	if err != nil {
		return 0, err
	}
	l := level.Of(n.value)
	return l, level.Check("this placement driver", level.Newest, l)
}

// RaiseLevel stores the cluster's feature level, unless a higher one is stored.
func (t *Term) RaiseLevel(ctx context.Context, to level.Level) error {
	n, err := t.readNumber(ctx, formatKey)
	if err != nil || level.Of(n.value) >= to {
		return err
	}
	writes := []clientv3.Op{n.put(uint64(to))}
	if n.revision != 0 && level.Of(n.value) <= lastUncopiedLevel {
		writes = append(writes, clientv3.OpPut(uncopiedKey, "true"))
	}
	_, err = t.commit(ctx, []clientv3.Cmp{n.unchanged()}, writes)
	return err
}

// checkLevel refuses a store whose release is too old for the cluster's feature level (L10). It reads the level from
// etcd each time. A cached level could be too low, because a write that raises the level may take effect despite an
// error.
func (t *Term) checkLevel(ctx context.Context, req *pdpb.RegisterRequest) error {
	required, err := t.Level(ctx)
	if err != nil {
		return err
	}
	if err := level.Check("the store at "+req.Addr, level.Of(req.NewestLevel), required); err != nil {
		return refuse("%v", err)
	}
	return nil
}
