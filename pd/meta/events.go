package meta

import (
	"context"
	"strconv"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// ReadEvents returns the stored events by their IDs. Package pd/events defines their encoding.
func (t *Term) ReadEvents(ctx context.Context) (map[uint64][]byte, error) {
	resp, err := t.readPrefix(ctx, eventPrefix, 0)
	if err != nil {
		return nil, err
	}
	all := map[uint64][]byte{}
	for _, kv := range resp.Kvs {
		if id, err := strconv.ParseUint(strings.TrimPrefix(string(kv.Key), eventPrefix), 10, 64); err == nil {
			all[id] = kv.Value
		}
	}
	return all, nil
}

// WriteEvents stores and deletes events in one transaction, which must stay within maxOps.
func (t *Term) WriteEvents(ctx context.Context, puts map[uint64][]byte, deletes []uint64) error {
	var writes []clientv3.Op
	for id, event := range puts {
		writes = append(writes, clientv3.OpPut(eventKey(id), string(event)))
	}
	for _, id := range deletes {
		writes = append(writes, clientv3.OpDelete(eventKey(id)))
	}
	_, err := t.commit(ctx, nil, writes)
	return err
}
