package backup

import (
	"context"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
)

// ThroughGate returns a sink for the prefix whose loading gate has this epoch (G1). Its writes need no quota. They
// have no sessions either, so the restore must keep existing keys: a delayed write then has no effect.
func ThroughGate(kv *client.Client, epoch uint64) Sink { return gatedSink{kv, kv.StandbyWriter(epoch)} }

type gatedSink struct {
	*client.Client
	writer client.StandbyWriter
}

func (s gatedSink) Put(ctx context.Context, records []*kvpb.Record, ifAbsent bool) ([]client.Outcome, error) {
	return s.writer.BatchWrite(ctx, putOps(records, ifAbsent)...)
}

func (s gatedSink) Load(ctx context.Context, key []byte, p client.Piece, options ...client.WriteOption) (client.Write, error) {
	return s.writer.Load(ctx, key, p, options...)
}

func (s gatedSink) BatchLoad(ctx context.Context, loads ...client.LoadOp) ([]client.Outcome, error) {
	return s.writer.BatchLoad(ctx, loads...)
}
