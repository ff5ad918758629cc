package client

import (
	"context"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// SetMode makes the cluster read-write, read-only or a standby. It is for miructl's standby commands, and needs the
// admin role.
//
// A shard accepts the new mode only if mode.Epoch is higher than that of any earlier mode. The shard then gives all
// later writes versions above versionFloor. This lets a standby's versions continue after those of its primary.
//
// SetMode returns the distinct modes that the shards have afterwards. With a nil mode, it only reads them. After an
// error, some shards may have the new mode; it is safe to repeat the call.
func (c *Client) SetMode(ctx context.Context, mode *kvpb.Mode, versionFloor uint64) ([]*kvpb.Mode, error) {
	got, err := c.ExchangeMode(ctx, &kvpb.SetModeRequest{Mode: mode, VersionFloor: versionFloor})
	return got.GetModes(), err
}

// ExchangeMode is like [Client.SetMode], but returns the whole answer.
func (c *Client) ExchangeMode(ctx context.Context, r *kvpb.SetModeRequest) (got *kvpb.SetModeResponse, err error) {
	err = c.callUnary(ctx, "set_mode", resumable, func(ctx context.Context, router kvpb.KVClient) (err error) {
		got, err = router.SetMode(ctx, r)
		return err
	})
	return got, err
}

// StandbyWriter writes to a standby cluster, which refuses ordinary writes. Each write carries a number, Mode.Epoch,
// and shards accept only the number that was last set with [Client.SetMode]. This keeps a delayed write from
// replacing a newer one.
//
// The writer never retries a write whose outcome is unknown, because shards do not deduplicate these writes.
type StandbyWriter struct {
	client *Client
	epoch  uint64
}

// StandbyWriter returns a writer for a standby cluster. The epoch must equal the Mode.Epoch that was last set with
// [Client.SetMode]. Otherwise the shards refuse the writes.
func (c *Client) StandbyWriter(epoch uint64) StandbyWriter { return StandbyWriter{c, epoch} }

// BatchWrite applies a batch of writes to the standby cluster, and returns one outcome for each. As with
// [Client.BatchWrite], the batch is not atomic.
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

// Load writes one chunk of a collection's elements to the standby cluster. It takes the same arguments as
// [Client.Load].
func (w StandbyWriter) Load(ctx context.Context, key []byte, p Piece, options ...WriteOption) (Write, error) {
	load, err := w.client.loadRequest(LoadOp{Key: key, Piece: p, Options: options})
	if err != nil {
		return Write{}, err
	}
	got, err := w.send(ctx, &kvpb.StandbyWriteRequest{Call: &kvpb.StandbyWriteRequest_Load{Load: load}})
	return Write{Applied: got.GetLoad().GetApplied(), Version: got.GetLoad().GetVersion()}, err
}

// BatchLoad writes chunks of several collections to the standby cluster, and returns one outcome for each. It takes
// the same arguments as [Client.BatchLoad].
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
