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

// IsolateNamespace implements pdpb.PlacementServer. It stores nothing but the split that it begins. Each call plans
// from the present shards, so the next call also works under a new leader (S30).
func (a *admin) IsolateNamespace(ctx context.Context, req *pdpb.IsolateNamespaceRequest) (*pdpb.IsolateNamespaceResponse, error) {
	resp := &pdpb.IsolateNamespaceResponse{}
	err := a.do(ctx, func(c *coordinator) error {
		if c.stale { // an earlier attempt of this call may have reached etcd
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

// checkIsolable returns why a namespace cannot be isolated, or nil. An existing namespace can be isolated even
// in a read-only cluster or a standby, because a split changes no key.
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

// checkCreatable returns an error if the access policy would not accept a new namespace of this name. No shard should
// be split for such a namespace.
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
	c.updateSnapshot(time.Now()) // the split point must fit the current namespaces and ranges
	hash := partition.Of(keyspace.Namespace{Name: req.Name}.Prefix())
	plan, err := schedule.Isolate(c.input(), cluster.NamespaceInfo{Name: req.Name, Hash: hash})
	if err != nil {
		return meta.Refuse("namespace %s cannot get a shard of its own: %v", req.Name, err)
	}
	id := plan.Shard.ID
	resp.Shard, resp.Neighbours = uint64(id), plan.Neighbours
	resp.SplitsLeft, resp.Hashes = uint32(len(plan.Cuts)), cluster.Width(plan.Range)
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
	case errors.As(err, new(meta.Refusal)): // A store's report has changed the view since the check.
		resp.Waits = err.Error()
	case err != nil:
		return err
	default:
		resp.Operator = c.describedSplit(record)
	}
	return nil
}
