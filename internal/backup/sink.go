package backup

import (
	"context"
	"time"

	"github.com/miruvor/miruvor/internal/bulk"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
)

// Sink is what Restore asks of a cluster.
type Sink interface {
	Source
	bulk.Collections
	// Put writes records, each only if its key is absent or in any case. It gives
	// one outcome for each, or one error for all.
	Put(ctx context.Context, records []*kvpb.Record, ifAbsent bool) ([]client.Outcome, error)
}

// To returns the Sink of a client, whose options must bound calls without a deadline.
func To(kv *client.Client) DeltaSink { return cluster{kv} }

type cluster struct{ *client.Client }

func (c cluster) Put(ctx context.Context, records []*kvpb.Record, ifAbsent bool) ([]client.Outcome, error) {
	return c.BatchWrite(ctx, putOps(records, ifAbsent)...)
}

func putOps(records []*kvpb.Record, ifAbsent bool) []client.Op {
	ops := make([]client.Op, len(records))
	for i, r := range records {
		var options []client.WriteOption
		if r.ExpiryMs != 0 {
			options = append(options, client.ExpireAt(expiryOf(r)))
		}
		if ifAbsent {
			options = append(options, client.IfAbsent())
		}
		ops[i] = client.PutOp(r.Key, r.Value, options...)
	}
	return ops
}

func hasExpired(r *kvpb.Record) bool { return r.ExpiryMs != 0 && !expiryOf(r).After(time.Now()) }

func expiryOf(r *kvpb.Record) time.Time { return time.UnixMilli(int64(r.ExpiryMs)) }
