package client

import (
	"context"
	"math/rand/v2"
	"slices"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// Placement has the calls that control where replicas are. Each call goes to the leader. If the context has no
// deadline, a call gives up after 5 s.
type Placement struct{ client *Client }

// Placement returns the calls that control where replicas are.
func (c *Client) Placement() Placement { return Placement{c} }

// SteerStore drains or removes a store, or sets its labels or weight.
func (p Placement) SteerStore(ctx context.Context, req *pdpb.SteerStoreRequest) (*pdpb.SteerStoreResponse, error) {
	return placement(ctx, p, "steer store", pdpb.PlacementClient.SteerStore, req)
}

// ChangeShard changes a shard's replicas or leader. Its retries are idempotent.
func (p Placement) ChangeShard(ctx context.Context, req *pdpb.ChangeShardRequest) (*pdpb.ChangeShardResponse, error) {
	req = proto.CloneOf(req)
	req.Nonce = rand.Uint64()
	return placement(ctx, p, "change shard", pdpb.PlacementClient.ChangeShard, req)
}

// SplitShard begins to split a shard. It gives the request a nonce, so that a retry begins no
// second split.
func (p Placement) SplitShard(ctx context.Context, req *pdpb.SplitShardRequest) (*pdpb.SplitShardResponse, error) {
	req = proto.CloneOf(req)
	req.Nonce = rand.Uint64()
	return placement(ctx, p, "split shard", pdpb.PlacementClient.SplitShard, req)
}

// IsolateNamespace works towards giving a namespace a shard of its own. That can take several splits, and each call
// begins the next one.
func (p Placement) IsolateNamespace(ctx context.Context, req *pdpb.IsolateNamespaceRequest) (*pdpb.IsolateNamespaceResponse, error) {
	return placement(ctx, p, "isolate namespace", pdpb.PlacementClient.IsolateNamespace, req)
}

// PlanBalance lists the moves that balancing would make, without making them. It uses the current settings, or a
// proposed change to them.
func (p Placement) PlanBalance(ctx context.Context, req *pdpb.PlanBalanceRequest) (*pdpb.PlanBalanceResponse, error) {
	return placement(ctx, p, "plan balance", pdpb.PlacementClient.PlanBalance, req)
}

// ListOperators lists the running operations, and up to the given number of finished operations.
func (p Placement) ListOperators(ctx context.Context, history uint32) (*pdpb.ListOperatorsResponse, error) {
	return placement(ctx, p, "list operators", pdpb.PlacementClient.ListOperators, &pdpb.ListOperatorsRequest{History: history})
}

// ListEvents lists the health entries, operations and elections of the last days.
func (p Placement) ListEvents(ctx context.Context) (*pdpb.ListEventsResponse, error) {
	return placement(ctx, p, "list events", pdpb.PlacementClient.ListEvents, &pdpb.ListEventsRequest{})
}

// CancelOperator cancels a running operation. If the request has an operation number, CancelOperator adds the
// operation's shard to it. A new leading driver renumbers the operations, but can still find this one by its shard.
func (p Placement) CancelOperator(ctx context.Context, req *pdpb.CancelOperatorRequest) error {
	if req.Number != 0 {
		ops, err := p.ListOperators(ctx, 0)
		if err != nil {
			return err
		}
		req = &pdpb.CancelOperatorRequest{Number: req.Number}
		if i := slices.IndexFunc(ops.Running, func(op *pdpb.Operator) bool { return op.Number == req.Number }); i >= 0 {
			req.Shard = ops.Running[i].Shard
		}
	}
	_, err := placement(ctx, p, "cancel operator", pdpb.PlacementClient.CancelOperator, req)
	return err
}

// RaiseLevel raises the cluster's feature level at once. Normally the driver waits for a while after the last start
// of any store, router or driver. That delay leaves time to roll back an upgrade.
func (p Placement) RaiseLevel(ctx context.Context) error {
	_, err := placement(ctx, p, "raise level", pdpb.PlacementClient.RaiseLevel, &pdpb.RaiseLevelRequest{})
	return err
}

// ResetTime asks to set back the shards whose time is far ahead. Repeat it until none is pending.
func (p Placement) ResetTime(ctx context.Context) (*pdpb.ResetTimeResponse, error) {
	return placement(ctx, p, "reset time", pdpb.PlacementClient.ResetTime, &pdpb.ResetTimeRequest{})
}

// GrantStop asks for permission to stop a store.
func (p Placement) GrantStop(ctx context.Context, store uint64) (*pdpb.GrantStopResponse, error) {
	return placement(ctx, p, "grant stop", pdpb.PlacementClient.GrantStop, &pdpb.GrantStopRequest{Store: store})
}

// ReleaseStop gives up the permission to stop a store.
func (p Placement) ReleaseStop(ctx context.Context, store uint64) error {
	_, err := placement(ctx, p, "release stop", pdpb.PlacementClient.ReleaseStop, &pdpb.ReleaseStopRequest{Store: store})
	return err
}

// ForgetRouter clears the health issue of a router that disappeared without announcing its stop.
func (p Placement) ForgetRouter(ctx context.Context, addr string) error {
	_, err := placement(ctx, p, "forget router", pdpb.PlacementClient.ForgetRouter, &pdpb.ForgetRouterRequest{Addr: addr})
	return err
}

// AcceptDrivers confirms that the given number of placement drivers is intended. Cluster health then stops warning
// that the number is even, or lower than before.
func (p Placement) AcceptDrivers(ctx context.Context, count uint32) error {
	_, err := placement(ctx, p, "accept drivers", pdpb.PlacementClient.AcceptDrivers, &pdpb.AcceptDriversRequest{Count: count})
	return err
}

// RemoveDriver removes a placement driver from the embedded etcd.
func (p Placement) RemoveDriver(ctx context.Context, req *pdpb.RemoveDriverRequest) (*pdpb.RemoveDriverResponse, error) {
	return placement(ctx, p, "remove driver", pdpb.PlacementClient.RemoveDriver, req)
}

// ListTransactions lists the open transactions of each shard.
func (p Placement) ListTransactions(ctx context.Context) (*pdpb.ListTransactionsResponse, error) {
	return placement(ctx, p, "list transactions", pdpb.PlacementClient.ListTransactions, &pdpb.ListTransactionsRequest{})
}

// ListSchedulers lists the schedulers.
func (p Placement) ListSchedulers(ctx context.Context) (*pdpb.ListSchedulersResponse, error) {
	return placement(ctx, p, "list schedulers", pdpb.PlacementClient.ListSchedulers, &pdpb.ListSchedulersRequest{})
}

// SteerScheduler pauses or resumes schedulers.
func (p Placement) SteerScheduler(ctx context.Context, req *pdpb.SteerSchedulerRequest) error {
	_, err := placement(ctx, p, "steer scheduler", pdpb.PlacementClient.SteerScheduler, req)
	return err
}

// Why explains the schedulers' decisions for a shard or a store.
func (p Placement) Why(ctx context.Context, req *pdpb.WhyRequest) (*pdpb.WhyResponse, error) {
	return placement(ctx, p, "why", pdpb.PlacementClient.Why, req)
}

// GetConfig lists the settings of placement.
func (p Placement) GetConfig(ctx context.Context) (*pdpb.GetConfigResponse, error) {
	return placement(ctx, p, "get config", pdpb.PlacementClient.GetConfig, &pdpb.GetConfigRequest{})
}

// SetConfig changes a setting of placement; an empty value means the default.
func (p Placement) SetConfig(ctx context.Context, name, value string) error {
	_, err := p.ChangeSetting(ctx, &pdpb.SetConfigRequest{Name: name, Value: value})
	return err
}

// ChangeSetting is like SetConfig, but also returns the driver's description of the change.
func (p Placement) ChangeSetting(ctx context.Context, req *pdpb.SetConfigRequest) (*pdpb.SetConfigResponse, error) {
	return placement(ctx, p, "set config", pdpb.PlacementClient.SetConfig, req)
}

func placement[Req, Resp any](ctx context.Context, p Placement, what string,
	method func(pdpb.PlacementClient, context.Context, Req, ...grpc.CallOption) (Resp, error), req Req,
) (resp Resp, err error) {
	ctx, cancel := withDefaultTimeout(ctx)
	defer cancel()
	err = p.client.call(withNewCallID(ctx), what, func(ctx context.Context, at endpoint) (err error) {
		resp, err = method(pdpb.NewPlacementClient(at.conn), ctx, req)
		return err
	})
	return resp, err
}
