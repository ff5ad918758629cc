package meta

import (
	"context"
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/pdpb"
)

const (
	// verifyPrefix begins the keys that hold the state of each shard's verification. The shard's ID follows it.
	verifyPrefix = root + "verify/"
	// MaxVerifyWrites bounds the records in one call of WriteVerifications. They must fit into one etcd transaction,
	// and each may contain a user's key, which can be long.
	MaxVerifyWrites = 32
)

// ReadVerifications returns the state of each shard's verification. It skips a record that it cannot decode. That
// shard is then simply verified again.
func (t *Term) ReadVerifications(ctx context.Context) (map[ident.ShardID]*pdpb.VerifyRecord, error) {
	resp, err := t.readPrefix(ctx, verifyPrefix, 0)
	if err != nil {
		return nil, err
	}
	records := map[ident.ShardID]*pdpb.VerifyRecord{}
	for _, kv := range resp.Kvs {
		record := &pdpb.VerifyRecord{}
		id, err := parseNumber(kv.Key[len(verifyPrefix):])
		if err == nil && decode(kv.Key, kv.Value, record) == nil {
			records[ident.ShardID(id)] = record
		}
	}
	return records, nil
}

// WriteVerifications stores the verification state of the given shards. A nil record deletes that shard's state.
func (t *Term) WriteVerifications(ctx context.Context, records map[ident.ShardID]*pdpb.VerifyRecord) error {
	var writes []clientv3.Op
	for id, record := range records {
		key := fmt.Sprintf("%s%020d", verifyPrefix, uint64(id))
		if record == nil {
			writes = append(writes, clientv3.OpDelete(key))
			continue
		}
		value, err := encode(record)
		if err != nil {
			return err
		}
		writes = append(writes, clientv3.OpPut(key, value))
	}
	_, err := t.commit(ctx, nil, writes)
	return err
}
