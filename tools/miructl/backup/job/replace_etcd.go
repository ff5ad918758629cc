package job

import (
	"context"
	"errors"
	"fmt"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/shard/etcd"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

// The new keys of an etcd must jump above the head that they replace, whatever the clock says (E4). That head is deleted
// with the other keys, and the run may then be killed. So a copy of it is kept under the namespace's lowest key, which is
// the bare prefix, until the new head has taken over its revision.

func (r *replacement) headKey() []byte { return etcd.Prefix(keyspace.EtcdPrefix(r.to.Name)).Head() }

// keepFormerHead writes the copy, and returns the lowest key that may be deleted. It does nothing for a plain namespace.
func (r *replacement) keepFormerHead(ctx context.Context, target *gatedPrefix) (deleteFrom []byte, err error) {
	if !r.Record.Etcd {
		return nil, nil
	}
	r.formerHead = etcd.NewHead(etcd.DefaultHistoryMs)
	for _, key := range [][]byte{r.headKey(), r.to.Prefix()} {
		switch head, err := r.readHead(ctx, key); {
		case err == nil:
			r.formerHead.Succeed(&head)
			r.formerHead.HistoryMs = head.HistoryMs // An import keeps it. The copy's comes last.
		case !errors.Is(err, etcd.ErrDamaged): // A restore is the remedy for a head that is missing or damaged.
			return nil, fmt.Errorf("read the etcd's revision: %w", err)
		}
	}
	return append(r.to.Prefix(), 0), r.write(ctx, target, client.PutOp(r.to.Prefix(), r.formerHead.Encode()))
}

// succeedFormerHead follows the load. Its gate must have a later epoch, so that no delayed write of the head undoes it.
func (r *replacement) succeedFormerHead(ctx context.Context, target *gatedPrefix) error {
	head, err := r.readHead(ctx, r.headKey())
	if err != nil {
		return fmt.Errorf("read the head that was loaded: %w", err)
	}
	head.Succeed(&r.formerHead)
	if err := r.write(ctx, target, client.PutOp(r.headKey(), head.Encode())); err != nil {
		return err
	}
	for _, key := range [][]byte{r.to.Prefix(), ImportKey(r.to.Name)} {
		if err := r.write(ctx, target, client.DeleteOp(key)); err != nil {
			return err
		}
	}
	return r.fence(ctx, target)
}

// readHead returns etcd.ErrDamaged for a missing record too.
func (r *replacement) readHead(ctx context.Context, key []byte) (etcd.Head, error) {
	value, err := bulk.Retry(ctx, r.retries, new(bulk.Progress), func() ([]byte, error) {
		record, _, err := r.gates.Get(ctx, key, client.WithTypes())
		return record.Value, err
	})
	if err != nil {
		return etcd.Head{}, err
	}
	return etcd.DecodeHead(value)
}

func (r *replacement) write(ctx context.Context, target *gatedPrefix, op client.Op) error {
	_, err := bulk.Retry(ctx, r.retries, new(bulk.Progress), func() (struct{}, error) {
		outcomes, err := r.gates.StandbyWriter(target.gate.Epoch).BatchWrite(ctx, op)
		if err != nil {
			return struct{}{}, err
		}
		return struct{}{}, outcomes[0].Err
	})
	if err != nil {
		return fmt.Errorf("record the progress in the etcd: %w", err)
	}
	return nil
}
