package pd

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/pd/health"
	"github.com/miruvor/miruvor/pd/meta"
	"github.com/miruvor/miruvor/pd/operation"
	"github.com/miruvor/miruvor/pd/schedule"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// This file handles an administrator's requests to change a shard. The scheduler named "admin" starts an operation
// for each request that has none running. A request is stored in etcd, so that it survives a change of the leading
// driver. It stays there until it is fulfilled, is cancelled or expires.

// startRequest handles an administrator's request to change a shard. It saves the request in etcd, and starts the
// operation that carries it out.
func (c *coordinator) startRequest(ctx context.Context, op *operation.Operation, request *pdpb.AdminRequest) error {
	err := c.updateConfig(ctx, func(s *pdpb.SchedulerRecord) error {
		s.Wishes = slices.DeleteFunc(s.Wishes, func(r *pdpb.AdminRequest) bool { return r.Shard == request.Shard })
		if len(s.Wishes) >= maxRequests {
			return meta.Refuse("%d changes are pending, and the limit is %d", len(s.Wishes), maxRequests)
		}
		s.Wishes = append(s.Wishes, request)
		return nil
	})
	if err != nil {
		return err
	}
	return c.startOperation(ctx, op, time.Now())
}

func (c *coordinator) adminRequests() []schedule.AdminRequest {
	var all []schedule.AdminRequest
	for _, r := range c.placing.config.GetWishes() {
		all = append(all, requestOf(r))
	}
	return all
}

func requestOf(r *pdpb.AdminRequest) schedule.AdminRequest {
	return schedule.AdminRequest{Shard: ident.ShardID(r.Shard), Action: r.Action, From: ident.StoreID(r.From), To: ident.StoreID(r.To)}
}

// dropFinishedRequests removes administrators' requests to change a shard once they are fulfilled or have expired.
func (c *coordinator) dropFinishedRequests(ctx context.Context, now time.Time) error {
	settled := func(r *pdpb.AdminRequest) bool {
		sh := c.placing.survey.Shard(ident.ShardID(r.Shard))
		return sh == nil || requestOf(r).Granted(sh) || expired(r, c.placing.dates.Age(r.SinceMs, now))
	}
	if !slices.ContainsFunc(c.placing.config.GetWishes(), settled) {
		return nil
	}
	for _, r := range c.placing.config.Wishes {
		if expired(r, c.placing.dates.Age(r.SinceMs, now)) {
			c.log.Warn("a requested shard change expired before it could be completed", "shard", r.Shard, "asked", requestOf(r), "since", time.UnixMilli(r.SinceMs))
		}
	}
	return c.updateConfig(ctx, func(s *pdpb.SchedulerRecord) error {
		s.Wishes = slices.DeleteFunc(s.Wishes, settled)
		return nil
	})
}

func expired(r *pdpb.AdminRequest, age time.Duration) bool {
	life := requestLife
	if r.Action == pdpb.ShardAction_SHARD_ACTION_TRANSFER_LEADER {
		life = transferLife
	}
	return age > life
}

// dropRequests removes the administrators' pending requests to change the given shard.
func (c *coordinator) dropRequests(ctx context.Context, shard uint64) error {
	of := func(r *pdpb.AdminRequest) bool { return r.Shard == shard }
	if !slices.ContainsFunc(c.placing.config.GetWishes(), of) {
		return nil
	}
	return c.updateConfig(ctx, func(s *pdpb.SchedulerRecord) error {
		s.Wishes = slices.DeleteFunc(s.Wishes, of)
		return nil
	})
}

// requestIssues returns a health issue if administrators' requests are older than requestStuckAfter and have no
// running operation.
func (c *coordinator) requestIssues(now time.Time) []health.Issue {
	var idle []*pdpb.AdminRequest
	for _, r := range c.placing.config.GetWishes() {
		if c.placing.dates.Age(r.SinceMs, now) > requestStuckAfter && c.placing.controller.On(ident.ShardID(r.Shard)) == nil {
			idle = append(idle, r)
		}
	}
	if len(idle) == 0 {
		return nil
	}
	what := fmt.Sprintf("%s; the first is for shard %d: %v",
		plural.Choose(len(idle), "requested change waits", "requested changes wait"), idle[0].Shard, requestOf(idle[0]))
	if why := schedule.WhyRequestWaits(c.input(), requestOf(idle[0])); why != "" {
		what += ", but " + why
	}
	return []health.Issue{{
		What: what,
		Todo: fmt.Sprintf("`miructl scheduler why shard %d` says why; `miructl op cancel --shard %d` cancels it", idle[0].Shard, idle[0].Shard),
	}}
}
