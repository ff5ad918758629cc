package pd

import (
	"context"
	"slices"
	"strings"

	"github.com/miruvor/miruvor/pd/meta"
	"github.com/miruvor/miruvor/pd/meta/etcd"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// RemoveDriver implements pdpb.PlacementServer. It removes a driver from etcd's members, provided that the remaining
// drivers have a quorum. Removals run one at a time, on the coordinator's goroutine. Otherwise two removals could
// both pass the check, and together break the quorum.
func (a *admin) RemoveDriver(ctx context.Context, req *pdpb.RemoveDriverRequest) (*pdpb.RemoveDriverResponse, error) {
	s, resp := a.service.server, &pdpb.RemoveDriverResponse{}
	err := a.do(ctx, func(c *coordinator) error {
		own := s.member.Load()
		if own == nil {
			return meta.Refuse("with an external etcd, placement drivers are not members: stop one and start another")
		}
		members, err := own.Probe(ctx)
		if err != nil {
			return err
		}
		leaving, refusal := planRemoval(members, req, resp)
		exists := slices.ContainsFunc(members, func(m etcd.Member) bool { return m.Name == req.Name })
		if exists && refusal != nil {
			return refusal
		}
		if leaving.Name == s.config.Name {
			// The driver to remove is this one, the leader. Return an error that makes it step down. The client then
			// retries, and the next leader does the removal.
			return meta.ErrDeposed
		}
		if err := c.checkRemoval(ctx, exists, refusal); err != nil {
			return err
		}
		if exists {
			if err := own.Remove(ctx, leaving); err != nil {
				return err
			}
		}
		if req.Replace || len(resp.Remaining)%2 == 0 {
			// If the driver is to be replaced, or an even number remains, leave the expected number of drivers
			// unchanged. Cluster health then asks the administrator to add a driver.
			return nil
		}
		return s.drivers.write(c.term, len(resp.Remaining))
	})
	if err != nil {
		return nil, err
	}
	return resp, nil
}

// planRemoval returns the etcd member to remove, and lists the remaining members in the response.
func planRemoval(members []etcd.Member, req *pdpb.RemoveDriverRequest, resp *pdpb.RemoveDriverResponse) (etcd.Member, error) {
	at := slices.IndexFunc(members, func(m etcd.Member) bool { return m.Name == req.Name })
	var stopped []string
	for i, m := range members {
		if i == at {
			continue
		}
		resp.Remaining = append(resp.Remaining, m.Name)
		if m.Serves {
			resp.Join = append(resp.Join, m.ClientAddr)
		} else {
			stopped = append(stopped, m.Name)
		}
	}
	switch {
	case at < 0:
		return etcd.Member{}, meta.Refuse("there is no placement driver %.100q: the cluster has %s", req.Name, strings.Join(resp.Remaining, ", "))
	case len(members) == 1:
		return etcd.Member{}, meta.Refuse("%s is the only placement driver: first add another (docs/operations/placement-driver.md)", req.Name)
	case 2*len(resp.Join) <= len(resp.Remaining):
		return etcd.Member{}, meta.Refuse("without %s, only %d of %d placement drivers would run, which is no quorum: first start or remove %s",
			req.Name, len(resp.Join), len(resp.Remaining), strings.Join(stopped, " and "))
	case req.Replace && members[at].Serves:
		return etcd.Member{}, meta.Refuse("%s runs: stop it first, or add the new driver under another name and then use miructl pd remove", req.Name)
	}
	return members[at], nil
}
