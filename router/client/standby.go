package client

import (
	"context"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// SetMode changes the cluster's mode, such as read-only or standby. A shard takes the given mode only if its current
// mode has a lower epoch. With a nil mode, nothing changes. The result lists the distinct modes of all shards.
//
// The call is for miructl's standby commands, and needs the role admin. After an error some shards may have the new
// mode; the call can be repeated.
func (c *Client) SetMode(ctx context.Context, mode *kvpb.Mode, versionFloor uint64) ([]*kvpb.Mode, error) {
	var got *kvpb.SetModeResponse
	err := c.callUnary(ctx, "set_mode", resumable, func(ctx context.Context, router kvpb.KVClient) (err error) {
		got, err = router.SetMode(ctx, &kvpb.SetModeRequest{Mode: mode, VersionFloor: versionFloor})
		return err
	})
	return got.GetModes(), err
}

// StandbyWriter writes to a standby cluster. The writer's epoch must equal the epoch that [Client.SetMode] has set
// there. No session filters out duplicates, so the writer never retries a write whose outcome is unknown.
type StandbyWriter struct {
	client *Client
	epoch  uint64
}

// StandbyWriter returns a writer for a standby cluster. The epoch must be that of the mode which [Client.SetMode] has
// set.
func (c *Client) StandbyWriter(epoch uint64) StandbyWriter { return StandbyWriter{c, epoch} }

// BatchWrite is like [Client.BatchWrite].
func (w StandbyWriter) BatchWrite(ctx context.Context, ops ...Op) ([]Outcome, error) {
	batch, err := w.client.batchRequest(ops)
	if err != nil {
		return nil, err
	}
	got, err := w.send(ctx, &kvpb.StandbyWriteRequest{Call: &kvpb.StandbyWriteRequest_BatchWrite{BatchWrite: batch}})
	if err != nil {
		return nil, err
	}
	return outcomesOf(got.GetBatchWrite()), nil
}

// Load is like [Client.Load].
func (w StandbyWriter) Load(ctx context.Context, key []byte, p Piece, options ...WriteOption) (Write, error) {
	load, err := w.client.loadRequest(LoadOp{Key: key, Piece: p, Options: options})
	if err != nil {
		return Write{}, err
	}
	got, err := w.send(ctx, &kvpb.StandbyWriteRequest{Call: &kvpb.StandbyWriteRequest_Load{Load: load}})
	return Write{Applied: got.GetLoad().GetApplied(), Version: got.GetLoad().GetVersion()}, err
}

// BatchLoad is like [Client.BatchLoad].
func (w StandbyWriter) BatchLoad(ctx context.Context, loads ...LoadOp) ([]Outcome, error) {
	batch, err := w.client.batchLoadRequest(loads)
	if err != nil {
		return nil, err
	}
	got, err := w.send(ctx, &kvpb.StandbyWriteRequest{Call: &kvpb.StandbyWriteRequest_BatchLoad{BatchLoad: batch}})
	if err != nil {
		return nil, err
	}
	return outcomesOfLoads(got.GetBatchLoad(), len(loads))
}

// Edit changes a collection in place. It returns false if the key's version is not the version that the request
// expects.
func (w StandbyWriter) Edit(ctx context.Context, r *kvpb.StandbyEditRequest) (applied bool, err error) {
	got, err := w.send(ctx, &kvpb.StandbyWriteRequest{Call: &kvpb.StandbyWriteRequest_Edit{Edit: r}})
	return got.GetEdit().GetApplied(), err
}

func (w StandbyWriter) send(ctx context.Context, r *kvpb.StandbyWriteRequest) (got *kvpb.StandbyWriteResponse, err error) {
	r.Epoch = w.epoch
	err = w.client.callLoad(ctx, "standby_write", func(ctx context.Context, router kvpb.KVClient) (err error) {
		got, err = router.StandbyWrite(ctx, r)
		return err
	})
	return got, err
}
