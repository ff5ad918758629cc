package backup

import (
	"context"
	"fmt"
	"time"

	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miruload/cluster"
	"github.com/miruvor/miruvor/tools/miruload/load"
	"github.com/miruvor/miruvor/tools/miruload/runner"
	"github.com/miruvor/miruvor/tools/miruload/target"
)

const (
	fillBatch   = 1024 // the largest number of writes that a batch may hold
	fillCallers = 8
	// fillTimeout bounds the writing of one batch. It is long enough to outlast a write stall in RocksDB.
	fillTimeout = 2 * time.Minute
)

// start starts a playground, deletes its sample keys, and writes the given number of keys. The caller stops the
// cluster.
func (r *run) start(ctx context.Context, shards int, keys uint64, flags ...string) (*cluster.Cluster, error) {
	running, err := r.StartMiruvor(ctx, append(flags, fmt.Sprint("--shards=", shards))...)
	if err != nil {
		return nil, err
	}
	kv, err := client.Open(ctx, running.Endpoints("miruvor")[0], client.Options{NoSession: true})
	if err != nil {
		return nil, err
	}
	defer kv.Close()
	if _, err := kv.DeleteFrom(ctx, []byte{0}, nil); err != nil {
		return nil, fmt.Errorf("delete the playground's sample keys: %w", err)
	}
	if keys == 0 {
		return running, nil
	}
	l, err := load.New(load.Config{Connections: []target.KV{batchFiller{client: kv}}, Keys: keys, Callers: fillCallers, Timeout: fillTimeout})
	if err != nil {
		return nil, err
	}
	return running, l.Fill(ctx)
}

// batchFiller is a target.KV that is used only to write the initial keys. It writes them in batches, which cost less
// than single puts.
type batchFiller struct {
	target.KV
	client *client.Client
}

func (batchFiller) FillBatch() int { return fillBatch }

func (f batchFiller) Fill(ctx context.Context, keys, values [][]byte) error {
	batch := make([]client.Op, len(keys))
	for i, key := range keys {
		batch[i] = client.PutOp(key, values[i])
	}
	return runner.WriteBatch(ctx, f.client, batch)
}
