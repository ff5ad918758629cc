package meta

import (
	"context"
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/proto/pdpb"
)

const (
	// verifyPrefix is followed by a shard's ID.
	verifyPrefix = root + "verify/"
	// MaxVerifyWrites bounds the records of one WriteVerifications, which may each hold a key of a user.
	MaxVerifyWrites = 32
)

// ReadVerifications returns the state of each shard's verification. It skips a record that it cannot decode,
// which costs only one more pass over that shard.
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

// WriteVerifications replaces records, and deletes those that are nil.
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
