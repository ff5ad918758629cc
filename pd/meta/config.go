package meta

import (
	"context"
	"errors"
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// SchedulerConfig holds the placement settings, the paused schedulers and the pending requests of administrators,
// with the etcd revision of their last change.
type SchedulerConfig struct {
	*pdpb.SchedulerRecord
	Revision int64
}

// ReadSchedulerConfig returns the scheduler config, which is empty if it was never written.
func (t *Term) ReadSchedulerConfig(ctx context.Context) (SchedulerConfig, error) {
	resp, err := t.etcd.Get(ctx, schedulerConfigKey)
	if err != nil {
		return SchedulerConfig{}, fmt.Errorf("read the placement settings from etcd: %w", err)
	}
	s := SchedulerConfig{SchedulerRecord: &pdpb.SchedulerRecord{}}
	if len(resp.Kvs) > 0 {
		s.Revision = resp.Kvs[0].ModRevision
		if err := decode(resp.Kvs[0].Key, resp.Kvs[0].Value, s.SchedulerRecord); err != nil {
			return s, err
		}
	}
	later, err := t.etcd.Get(ctx, laterSettingsKey, clientv3.WithRev(resp.Header.Revision))
	if err != nil {
		return s, fmt.Errorf("read the settings from etcd: %w", err)
	}
	if len(later.Kvs) > 0 {
		err = decodeJSON(later.Kvs[0].Key, later.Kvs[0].Value, &s.Settings) // adds to the settings decoded above
	}
	return s, err
}

// WriteSchedulerConfig replaces the scheduler config in etcd. It returns ErrConflict if the config has changed since
// the caller read it.
func (t *Term) WriteSchedulerConfig(ctx context.Context, read SchedulerConfig, next *pdpb.SchedulerRecord) (SchedulerConfig, error) {
	record, err := encode(next)
	if err != nil {
		return read, err
	}
	// The second key would override the record. It is emptied, because a key that the stores copy is never deleted.
	writes := []clientv3.Op{clientv3.OpPut(schedulerConfigKey, record), clientv3.OpPut(laterSettingsKey, "{}")}
	revision, err := t.commit(ctx, []clientv3.Cmp{unchanged(schedulerConfigKey, read.Revision)}, writes)
	if err != nil {
		return read, err
	}
	return SchedulerConfig{next, revision}, nil
}

// MaxChangedStores is how many stores one call of [Term.ChangeStores] may name.
const MaxChangedStores = chunk

// ChangeStores applies the callback to the records of registered stores, which must differ, and writes all results or
// none. After a conflict it reads the records again, and repeats the callback.
func (t *Term) ChangeStores(ctx context.Context, ids []ident.StoreID, change func(*metapb.Store) error) ([]Store, error) {
	for range maxAttempts {
		stores, err := t.tryToChangeStores(ctx, ids, change)
		if !errors.Is(err, ErrConflict) {
			return stores, err
		}
	}
	return nil, fmt.Errorf("change the stores %v: %w, %d times in a row", ids, ErrConflict, maxAttempts)
}

func (t *Term) tryToChangeStores(ctx context.Context, ids []ident.StoreID, change func(*metapb.Store) error) ([]Store, error) {
	var same, changed []Store
	var conditions []clientv3.Cmp
	var writes []clientv3.Op
	for _, id := range ids {
		old, err := t.readStore(ctx, id)
		switch {
		case err != nil:
			return nil, err
		case old == nil:
			return nil, refuse("store %v is not registered", id)
		}
		next := proto.CloneOf(old.Store)
		if err := change(next); err != nil {
			return nil, err
		}
		if proto.Equal(next, old.Store) {
			same = append(same, *old)
			continue
		}
		record, err := encode(next)
		if err != nil {
			return nil, err
		}
		changed = append(changed, Store{Store: next})
		conditions = append(conditions, unchanged(storeKey(id), old.Revision))
		writes = append(writes, clientv3.OpPut(storeKey(id), record))
	}
	if len(changed) == 0 {
		return same, nil
	}
	revision, err := t.commit(ctx, conditions, writes)
	if err != nil {
		return nil, err
	}
	for i := range changed {
		changed[i].Revision = revision
	}
	return append(same, changed...), nil
}

// ReserveOperations reserves operation numbers that are unique across terms. The caller may use the numbers from
// last+1 to last+count.
func (t *Term) ReserveOperations(ctx context.Context, count uint64) (last uint64, err error) {
	n, err := t.readNumber(ctx, lastOperationKey)
	if err != nil {
		return 0, err
	}
	_, err = t.commit(ctx, []clientv3.Cmp{n.unchanged()}, []clientv3.Op{n.put(n.value + count)})
	return n.value, err
}

// Refuse returns an error with the formatted message. The error is a Refusal, which tells the caller that a retry
// will not help.
func Refuse(format string, args ...any) error { return refuse(format, args...) }
