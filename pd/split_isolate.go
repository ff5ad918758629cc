package pd

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/meta"
	"github.com/miruvor/miruvor/pd/schedule"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/partition"
)

// IsolateNamespace gives a namespace its own shard, which can take two splits. One call begins at most one split, so
// the client must repeat the call until the work is done. The driver keeps no plan between calls, so a newly elected
// driver can carry on (S30).
func (a *admin) IsolateNamespace(ctx context.Context, req *pdpb.IsolateNamespaceRequest) (*pdpb.IsolateNamespaceResponse, error) {
	resp := &pdpb.IsolateNamespaceResponse{}
	err := a.do(ctx, func(c *coordinator) error {
		// If a write to etcd had an unknown outcome (c.stale), reload the shards' records. This call may be a retry,
		// and that write may already have begun a split.
		if c.stale {
			if err := c.loadRecords(ctx); err != nil {
				return err
			}
		}
		if err := checkIsolable(req, c.policy.Load(), c.modeName()); err != nil {
			return err
		}
		return c.isolate(ctx, req, resp)
	})
	return resp, err
}

// checkIsolable returns an error if a namespace cannot be given its own shard. Even a read-only or standby cluster
// may split shards, because a split changes no key. On a standby, however, the namespace must already exist.
func checkIsolable(req *pdpb.IsolateNamespaceRequest, policy *access.Policy, mode string) error {
	if err := keyspace.CheckName(req.Name); err != nil {
		return meta.Refuse("%v", err)
	}
	switch n := access.Find(policy.Record().Namespaces, req.Name); {
	case !policy.HasKeyspaces():
		return meta.Refuse("the cluster can have no namespaces yet; `miructl namespace ls` says why")
	case n == nil && !req.BeforeCreation:
		return meta.Refuse("namespace %s does not exist: see miructl namespace ls", req.Name)
	case n == nil && mode == pdpb.ModeStandby:
		return meta.Refuse("this cluster is a read-only standby, which copies namespaces from its primary%s", changeThePrimary)
	case n.GetRemoving():
		return meta.Refuse("namespace %s is being removed", req.Name)
	case n.GetSpread():
		return meta.Refuse("namespace %s is spread, so it has keys in every shard and cannot be isolated: isolate the namespaces that it disturbs, "+
			"or copy it into one shard with `miructl backup restore --namespace %s --to-namespace NEW`", req.Name, req.Name)
	case n == nil:
		return checkCreatable(req.Name, policy)
	}
	return nil
}

// checkCreatable returns an error if no namespace with this name could be created. An administrator may ask for a
// namespace's own shard in advance. The check avoids making a shard for a namespace that can never exist.
func checkCreatable(name string, policy *access.Policy) error {
	next := proto.CloneOf(policy.Record())
	next.Namespaces = append(next.Namespaces, &pdpb.Namespace{Name: name, Id: max(1, rand.Uint64())})
	if err := access.Validate(next); err != nil {
		return meta.Refuse("namespace %s cannot be created: %v", name, err)
	}
	return nil
}

// isolate begins the next split that is needed to give a namespace its own shard, if that is possible now. The
// response describes what remains to be done.
func (c *coordinator) isolate(ctx context.Context, req *pdpb.IsolateNamespaceRequest, resp *pdpb.IsolateNamespaceResponse) error {
	// Refresh the schedulers' copy of the cluster state, so that the split is planned for the current namespaces and
	// shard ranges.
	c.updateSurvey(time.Now())
	hash := partition.Of(keyspace.Namespace{Name: req.Name}.Prefix())
	plan, err := schedule.Isolate(c.input(), cluster.NamespaceInfo{Name: req.Name, Hash: hash})
	if err != nil {
		return meta.Refuse("namespace %s cannot get a shard of its own: %v", req.Name, err)
	}
	id := plan.Shard.ID
	resp.Shard, resp.Neighbours = uint64(id), plan.Neighbours
	resp.SplitsLeft, resp.Hashes = uint32(len(plan.Cuts)), cluster.Width(plan.Range)
	resp.ShardsAfter = uint32(len(c.placing.survey.Shards) + len(plan.Cuts))
	resp.Warning = plan.Warning
	if len(plan.Cuts) == 0 {
		return nil
	}
	if plan.Shard.Split.Running {
		resp.Operator = c.describedSplit(c.shards[id].Shard)
		return nil
	}
	if err := c.maySplit(id, time.Now()); err != nil {
		resp.Waits = err.Error()
		return nil
	}
	if req.DryRun {
		return nil
	}
	record, err := c.beginSplit(ctx, id, cluster.SplitOrigin{By: "admin", Why: "to isolate namespace " + req.Name, Cut: plan.Cuts[0]})
	switch {
	// A refusal only means that the shard cannot split yet, so report it as a reason to wait. beginSplit can refuse
	// although maySplit has passed, if a store's report has arrived in between.
	case errors.As(err, new(meta.Refusal)):
		resp.Waits = err.Error()
	case err != nil:
		return err
	default:
		resp.Operator = c.describedSplit(record)
	}
	return nil
}
