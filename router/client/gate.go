package client

import (
	"context"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// SetGate sets or reads the gate that keeps clients from one prefix of a namespace. It is for miructl namespace spread,
// and needs the admin role. A [StandbyWriter] with the gate's epoch passes the gate.
func (c *Client) SetGate(ctx context.Context, r *kvpb.SetGateRequest) (got *kvpb.SetGateResponse, err error) {
	err = c.callUnary(ctx, "set_gate", resumable, func(ctx context.Context, router kvpb.KVClient) (err error) {
		got, err = router.SetGate(ctx, r)
		return err
	})
	return got, err
}

// DeleteGated is like [Client.DeletePrefix] for the prefix of a gate. If "from" is not empty, the keys below it stay.
func (c *Client) DeleteGated(ctx context.Context, gate *kvpb.Gate, from []byte, progress func(deleted uint64)) (deleted uint64, err error) {
	if len(gate.GetPrefix()) == 0 {
		return 0, emptyBound()
	}
	r := &kvpb.DeleteRangeRequest{Prefix: gate.Prefix, GateEpoch: gate.Epoch}
	if len(from) > 0 {
		r.Prefix, r.Start, r.End = nil, from, kvpb.PrefixEnd(gate.Prefix)
	}
	return c.deleteRange(ctx, r, progress)
}

// CreateShardCut is like [Client.CreateHeldCut], but pauses and shows only the shard of one key. An urgent cut does
// not wait for the interval that a shard keeps between two cuts.
func (c *Client) CreateShardCut(ctx context.Context, key []byte, urgent bool) (Cut, error) {
	return c.createCut(ctx, &kvpb.CreateCutRequest{HoldHistory: true, OnlyShardOf: key, Urgent: urgent})
}
