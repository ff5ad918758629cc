package pd

import (
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/meta"
	"github.com/miruvor/miruvor/pd/operation"
	"github.com/miruvor/miruvor/pd/placement"
	"github.com/miruvor/miruvor/pd/schedule"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// ChangeShard implements pdpb.PlacementServer.
func (a *admin) ChangeShard(ctx context.Context, req *pdpb.ChangeShardRequest) (*pdpb.ChangeShardResponse, error) {
	resp := &pdpb.ChangeShardResponse{}
	// Work on a copy of the request. The callback below modifies it, and may do so even after ChangeShard has
	// returned, if ctx ends first.
	req = proto.CloneOf(req)
	var warn func() []string
	err := a.do(ctx, func(c *coordinator) error {
		sh := c.placing.survey.Shard(ident.ShardID(req.Shard))
		if sh == nil {
			return c.noShard(req.Shard)
		}
		if op := c.findByNonce(req); op != nil {
			resp.Operator = c.described(op, sh)
			return nil
		}
		switch done, err := c.resumeChange(ctx, sh, req); {
		case err != nil:
			return err
		case done:
			layout := operation.Of(sh).String()
			resp.Operator = &pdpb.Operator{Shard: req.Shard, By: operation.Admin, From: layout, To: layout}
			resp.Statement = []string{"the change is complete"}
			return nil
		}
		if other := c.placing.controller.On(sh.ID); other != nil {
			return meta.Refuse("operation %d of %s is running for shard %v; wait for it, or `miructl op cancel %d`", other.Number, other.By, sh.ID, other.Number)
		}
		if sh.Split.Running {
			return meta.Refuse("shard %v is being split; wait for that, or `miructl op cancel --shard %v`", sh.ID, sh.ID)
		}
		request := &pdpb.AdminRequest{Shard: req.Shard, Action: req.Action, From: req.From, SinceMs: time.Now().UnixMilli(), Nonce: req.Nonce}
		to, notes, err := c.targetLayout(sh, req, request)
		if err != nil {
			return err
		}
		op, err := operation.New(c.placing.survey, sh, to, operation.Admin, "requested by an administrator")
		if err != nil {
			return meta.Refuse("%v", err)
		}
		op.Urgent, op.Nonce = true, req.Nonce
		resp.Statement = notes
		in, running := c.detachedInput(), c.placing.controller.Running()
		warn = func() []string { return schedule.WarnOfUndoing(in, running, op) }
		if len(op.Steps) == 0 {
			resp.Statement = append(resp.Statement, "nothing to change")
		} else if !req.DryRun {
			if err := c.metaTerm.WriteCallTarget(ctx, req.Nonce, request.To); err != nil {
				return err
			}
			if err := c.startRequest(ctx, op, request); err != nil {
				return err
			}
		}
		resp.Operator = c.described(op, sh)
		return nil
	})
	if err == nil && warn != nil {
		resp.Statement = append(resp.Statement, warn()...) // A forecast takes time, so it must not hold up the coordinator.
	}
	return resp, err
}

// noShard returns the refusal for a request whose shard does not exist or does not serve.
func (c *coordinator) noShard(id uint64) error {
	var why string
	c.withView(func(v *cluster.View) { why = v.WhyNoShard(ident.ShardID(id)) })
	return meta.Refuse("%s", why)
}

// findByNonce recognises the retry of a request by its nonce, a random ID that all attempts share. It returns the
// operation that an earlier attempt started, or nil. That attempt may have gone to a previous leading driver.
func (c *coordinator) findByNonce(req *pdpb.ChangeShardRequest) *operation.Operation {
	if req.Nonce == 0 {
		return nil
	}
	for _, r := range c.placing.config.GetWishes() {
		if op := c.placing.controller.On(ident.ShardID(r.Shard)); r.Nonce == req.Nonce && op != nil && op.By == operation.Admin {
			return op
		}
	}
	return c.placing.controller.ByNonce(req.Nonce)
}

// resumeChange handles the retry of a request to change a shard's replicas or leader. It sets req.To to the store
// that the first attempt chose, so that the retry cannot start a second move. It returns true if the change is
// already complete.
func (c *coordinator) resumeChange(ctx context.Context, sh *cluster.ShardInfo, req *pdpb.ChangeShardRequest) (done bool, err error) {
	to, repeated, err := c.metaTerm.ReadCallTarget(ctx, req.Nonce)
	if !repeated {
		return false, err
	}
	req.To = to
	if requestOf(&pdpb.AdminRequest{Action: req.Action, From: req.From, To: to}).Granted(sh) {
		return true, nil
	}
	if slices.ContainsFunc(c.placing.config.GetWishes(), func(r *pdpb.AdminRequest) bool { return r.Nonce == req.Nonce }) {
		return false, client.NotYet("the change is accepted, and waits to be scheduled")
	}
	return false, nil
}

// targetLayout returns the placement of replicas that the administrator asks for, and notes about that placement.
// If no target store was named, targetLayout chooses one and records it in the AdminRequest.
func (c *coordinator) targetLayout(sh *cluster.ShardInfo, req *pdpb.ChangeShardRequest, request *pdpb.AdminRequest) (operation.Layout, []string, error) {
	pc := placement.NewPlanContext(c.placing.survey, c.placing.rules)
	c.placing.controller.Book(pc)
	layout := operation.Of(sh)
	from := ident.StoreID(req.From)
	to := ident.StoreID(req.To)
	switch req.Action {
	case pdpb.ShardAction_SHARD_ACTION_TRANSFER_LEADER:
		to, err := chooseLeader(pc, sh, to)
		request.From, request.To = 0, uint64(to)
		return layout.LedBy(to), nil, err
	case pdpb.ShardAction_SHARD_ACTION_MOVE:
		if !layout.Has(from) {
			return layout, nil, meta.Refuse("shard %v has no replica on store %v, but on %v", sh.ID, from, layout)
		}
		to, err := chooseHost(pc, sh, from, to)
		request.To = uint64(to)
		return layout.Without(from).With(to).LedBy(0), nil, err
	case pdpb.ShardAction_SHARD_ACTION_ADD_REPLICA:
		to, err := chooseHost(pc, sh, 0, to)
		request.From, request.To = 0, uint64(to)
		return layout.With(to), nil, err
	case pdpb.ShardAction_SHARD_ACTION_REMOVE_REPLICA:
		if !layout.Has(from) {
			return layout, nil, meta.Refuse("shard %v has no replica on store %v, but on %v", sh.ID, from, layout)
		}
		return layout.Without(from).LedBy(0), []string{survival(len(layout.Voters) - 1)}, nil
	default:
		return layout, nil, meta.Refuse("this version does not know the action %v", req.Action)
	}
}

// chooseHost returns the store for a new replica of the shard. If "to" is zero, chooseHost picks the best store.
// Otherwise it returns "to", or an error if that store cannot take the replica.
func chooseHost(pc *placement.PlanContext, sh *cluster.ShardInfo, from, to ident.StoreID) (ident.StoreID, error) {
	q := &placement.Question{Shard: sh, Urgent: true}
	for i := range sh.Peers {
		if p := &sh.Peers[i]; p.Votes() && p.Store() != from {
			q.Staying = append(q.Staying, p.Store())
		}
	}
	if to == 0 {
		if best, ok := pc.Host(q); ok {
			return best, nil
		}
		return 0, meta.Refuse("no store can take a replica of shard %v (%s): add a store, or make one of these fit", sh.ID, placement.Refusals(pc.HostVerdicts(q)))
	}
	at := pc.Place(to)
	if at < 0 {
		return 0, meta.Refuse("there is no store %v", to)
	}
	if v := pc.HostVerdict(q, at); v.Filter != "" {
		return 0, meta.Refuse("store %v cannot take a replica of shard %v: %s", to, sh.ID, v.Why)
	}
	return to, nil
}

func chooseLeader(pc *placement.PlanContext, sh *cluster.ShardInfo, to ident.StoreID) (ident.StoreID, error) {
	q := &placement.Question{Shard: sh, Urgent: true}
	if to == 0 {
		if best, ok := pc.Leader(q, operation.Of(sh).Voters); ok {
			return best, nil
		}
		others := slices.DeleteFunc(pc.LeaderVerdicts(q), func(v placement.Verdict) bool { return v.Store == sh.Leader.Store() })
		return 0, meta.Refuse("no other store can lead shard %v (%s)", sh.ID, placement.Refusals(others))
	}
	for _, v := range pc.LeaderVerdicts(q) {
		if v.Store == to && v.Filter != "" && to != sh.Leader.Store() {
			return 0, meta.Refuse("store %v cannot lead shard %v: %s", to, sh.ID, v.Why)
		}
	}
	if sh.Peer(to) == nil {
		return 0, meta.Refuse("store %v has no replica of shard %v", to, sh.ID)
	}
	return to, nil
}

// PlanBalance implements pdpb.PlacementServer.
func (a *admin) PlanBalance(ctx context.Context, req *pdpb.PlanBalanceRequest) (*pdpb.PlanBalanceResponse, error) {
	var in schedule.Input
	var running []*operation.Operation
	var splits []*pdpb.PlannedMove
	if err := a.do(ctx, func(c *coordinator) (err error) {
		in, running = c.input(), c.placing.controller.Running()
		in.Paused = func(name string) bool { return name != "balance" && name != "leaders" }
		if req.Supposed != nil {
			in, err = c.inputWithSetting(req.Supposed)
		}
		// Refuse if the schedulers cannot plan yet, for example because some stores have not reported. Their plan
		// would be empty, which would look like a balanced cluster.
		if why := in.Survey.Obstacle; err == nil && why != "" {
			refusal := meta.Refuse("no plan is available yet: %s", why)
			if why == cluster.AwaitsReports { // also for a store that has just joined
				return client.NotYet(refusal.Error())
			}
			return refusal
		}
		if err == nil && req.Supposed != nil {
			// plannedSplits reads the shards' load history, which is not safe for concurrent use. So call it inside
			// this callback, which runs on the goroutine that owns the history.
			splits = plannedSplits(in)
		}
		return err
	}); err != nil {
		return nil, err
	}
	// Compute the planned moves on the caller's goroutine. This needs no lock, because the survey is
	// immutable.
	resp := &pdpb.PlanBalanceResponse{}
	before := schedule.Accounts(in)
	ops, after, cut := schedule.Forecast(in, running)
	resp.Cut = cut
	for _, op := range ops {
		resp.Moves = append(resp.Moves, &pdpb.PlannedMove{
			Shard: uint64(op.Shard), By: op.By, From: op.From.String(), To: op.To.String(), Bytes: op.Bytes, Why: op.Why,
		})
	}
	resp.Moves = append(resp.Moves, splits...)
	for at := range in.Survey.Stores {
		resp.Before = append(resp.Before, load(in.Survey, before, at))
		resp.After = append(resp.After, load(in.Survey, after, at))
	}
	return resp, nil
}

func load(survey *cluster.Survey, accounts []placement.Account, at int) *pdpb.StoreLoad {
	a := &accounts[at]
	return &pdpb.StoreLoad{
		Store: uint64(survey.Stores[at].ID), Replicas: uint32(a.Replicas), Leaders: uint32(a.Leaders), Bytes: uint64(max(0, a.Bytes)),
	}
}
