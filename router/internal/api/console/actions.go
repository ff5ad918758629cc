package console

import (
	"cmp"
	"context"
	"encoding/json"

	"golang.org/x/time/rate"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/adminview"
	pd "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// actionRequest is the body of a request to change the cluster. Unless the field Confirm is set, the console only
// returns what it would do.
type actionRequest struct {
	Shard uint64 `json:"shard,omitempty"`
	Store uint64 `json:"store,omitempty"`
	From  uint64 `json:"from,omitempty"`
	// To is the target store, or zero to let the placement driver choose.
	To      uint64 `json:"to,omitempty"`
	Confirm bool   `json:"confirm,omitempty"`
}

// plan describes the change of the cluster that a request would make, or has started.
type plan struct {
	// Request is what the browser sends back, with Confirm set, to carry out a previewed change. It includes the
	// placement driver's choices, such as the target store. So the cluster does exactly what the user was shown.
	Request   actionRequest `json:"request"`
	Statement []string      `json:"statement"`
	Steps     []string      `json:"steps"`
	Warning   string        `json:"warning,omitempty"`
}

// act wraps a function that changes the cluster, and returns an HTTP handler for it. The handler leaves it to the
// placement driver to check that the change is valid.
func (c *Console) act(run func(context.Context, actionRequest) (plan, error)) func(*call) *kvpb.ErrorDetail {
	return func(call *call) *kvpb.ErrorDetail {
		var req actionRequest
		if d := call.decode(&req); d != nil {
			return d
		}
		if d := c.limit(c.actions); d != nil {
			return d
		}
		p, err := run(call.onBehalf(), req)
		if req.Confirm {
			// Record the action in the router's audit log, with the client's address. The placement driver audits it
			// too, but with authentication off, its entry might show only the router's address.
			target, _ := json.Marshal(req) // cannot fail for these field types
			call.caller.Audit(call.action, &guard.Effect{Target: string(target), Err: err, Always: true})
		}
		if err != nil {
			return driverError(err, req.Confirm)
		}
		return call.reply(p)
	}
}

func (c *Console) transfer(ctx context.Context, req actionRequest) (plan, error) {
	return c.changeShard(ctx, pdpb.ShardAction_SHARD_ACTION_TRANSFER_LEADER, req)
}

func (c *Console) move(ctx context.Context, req actionRequest) (plan, error) {
	return c.changeShard(ctx, pdpb.ShardAction_SHARD_ACTION_MOVE, req)
}

func (c *Console) changeShard(ctx context.Context, action pdpb.ShardAction, req actionRequest) (plan, error) {
	resp, err := c.config.Driver.ChangeShard(ctx, &pdpb.ChangeShardRequest{Action: action, Shard: req.Shard, From: req.From, To: req.To, DryRun: !req.Confirm})
	if err != nil {
		return plan{}, err
	}
	op := adminview.OperationOf(resp.Operator)
	req.To = cmp.Or(req.To, op.Change().To)
	return plan{Request: req, Statement: append([]string{}, resp.Statement...), Steps: op.Steps}, nil
}

func (c *Console) split(ctx context.Context, req actionRequest) (plan, error) {
	resp, err := c.config.Driver.SplitShard(ctx, &pdpb.SplitShardRequest{Shard: req.Shard, DryRun: !req.Confirm, Confirmed: req.Confirm})
	if err != nil {
		return plan{}, err
	}
	return plan{Request: req, Statement: append([]string{}, resp.Statement...), Steps: adminview.OperationOf(resp.Operator).Steps, Warning: resp.Consequence}, nil
}

func (c *Console) drain(ctx context.Context, req actionRequest) (plan, error) {
	return c.steerStore(ctx, pdpb.StoreAction_STORE_ACTION_DRAIN, req)
}

func (c *Console) undrain(ctx context.Context, req actionRequest) (plan, error) {
	return c.steerStore(ctx, pdpb.StoreAction_STORE_ACTION_UNDRAIN, req)
}

func (c *Console) steerStore(ctx context.Context, action pdpb.StoreAction, req actionRequest) (plan, error) {
	resp, err := c.config.Driver.SteerStore(ctx, &pdpb.SteerStoreRequest{Action: action, Store: req.Store, DryRun: !req.Confirm})
	return plan{Request: req, Statement: append([]string{}, resp.GetStatement()...), Steps: []string{}}, err
}

func (c *Console) whyShard(call *call) *kvpb.ErrorDetail {
	id, d := call.pathID()
	if d != nil {
		return d
	}
	return c.why(call, &pdpb.WhyRequest{Shard: id})
}

func (c *Console) whyStore(call *call) *kvpb.ErrorDetail {
	id, d := call.pathID()
	if d != nil {
		return d
	}
	return c.why(call, &pdpb.WhyRequest{Store: id})
}

func (c *Console) why(call *call, req *pdpb.WhyRequest) *kvpb.ErrorDetail {
	if d := c.limit(c.explanations); d != nil {
		return d
	}
	resp, err := c.config.Driver.Why(call.onBehalf(), req)
	if err != nil {
		return driverError(err, false)
	}
	return call.reply(adminview.WhyOf(resp))
}

func (c *Console) limit(calls *rate.Limiter) *kvpb.ErrorDetail {
	if calls.AllowN(c.config.Now(), 1) {
		return nil
	}
	d := kvpb.Detail(kvpb.Reason_REASON_BUSY, "this router's console makes at most %d such calls per second to the placement driver: try again", driverCallRate)
	d.RetryAfterMs = 1000
	return d
}

// onBehalf returns a context for calling the placement driver with the rights of the console's user, instead of the
// router's.
//
// With authentication off, the user name is empty. If authentication was turned on and the router does not know yet,
// the driver gives the empty name no rights.
func (c *call) onBehalf() context.Context {
	login, _ := c.caller.LoggedIn()
	return pd.WithTokenName(pd.OnBehalfOf(c.r.Context(), c.standing.User, c.r.RemoteAddr), login.TokenName)
}

// driverError converts the error of a call to the placement driver. If the call changes the cluster and got no
// response, the outcome is reported as unknown.
func driverError(err error, changes bool) *kvpb.ErrorDetail {
	switch code := status.Code(err); {
	case code == codes.PermissionDenied, code == codes.Unauthenticated:
		return kvpb.Detail(kvpb.Reason_REASON_PERMISSION_DENIED, "%v", err)
	case pd.Refused(err):
		return invalid("%v", err)
	case changes:
		return kvpb.Detail(kvpb.Reason_REASON_DEADLINE_PASSED, "%v; the change may have started: look at the operations before you repeat it", err)
	}
	return kvpb.Detail(kvpb.Reason_REASON_NOT_READY, "%v", err)
}
