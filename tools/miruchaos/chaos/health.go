package chaos

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// replicas is the default of the setting placement.replicas, which the test does not change.
const replicas = 3

// issue identifies an entry of "miructl cluster health" about a failed process or network link.
type issue struct {
	kind             string
	store, fromStore uint64
}

var blamingKinds = []string{pdpb.FindingStoreMissing, pdpb.FindingStoreLink, pdpb.FindingRouterLink, pdpb.FindingRouterLost}

func issuesOf(s *pdpb.ClusterStatusResponse) map[issue]bool {
	issues := map[issue]bool{}
	for _, f := range s.Details {
		if slices.Contains(blamingKinds, f.Kind) {
			issues[issue{f.Kind, f.Store, f.FromStore}] = true
		}
	}
	return issues
}

// expectIssues waits until cluster health reports exactly the expected issues. It adds the duration of the wait to
// the description of the fault.
func (c *cluster) expectIssues(ctx context.Context, said *string, expected ...issue) error {
	began := time.Now()
	want := map[issue]bool{}
	for _, i := range expected {
		want[i] = true
	}
	err := c.expectStatus(ctx, "cluster health does not match the fault", func(s *pdpb.ClusterStatusResponse) error {
		if !maps.Equal(issuesOf(s), want) {
			return fmt.Errorf("its issues are %q", s.Findings)
		}
		return nil
	})
	if err != nil {
		return err
	}
	took := time.Since(began).Round(100 * time.Millisecond)
	if took > c.config.HealthWithin {
		return Found{fmt.Sprintf("cluster health named the fault after %v, and --health-within is %v", took, c.config.HealthWithin)}
	}
	*said += fmt.Sprintf(", which health named after %v", took)
	return nil
}

// expectIssueAbout waits until an issue in cluster health contains the given text.
func (c *cluster) expectIssueAbout(ctx context.Context, words string) error {
	return c.expectStatus(ctx, "cluster health does not name "+words, func(s *pdpb.ClusterStatusResponse) error {
		if !strings.Contains(strings.Join(s.Findings, "\n"), words) {
			return fmt.Errorf("its issues are %q", s.Findings)
		}
		return nil
	})
}

// awaitRecovery waits until every store is up, every shard is fully replicated, and cluster health reports no failed
// process or network link.
func (c *cluster) awaitRecovery(ctx context.Context) error {
	return c.expectStatus(ctx, "the cluster has not recovered", func(s *pdpb.ClusterStatusResponse) error {
		shards := max(c.config.Shards, int(s.ShardsTotal))
		complete := int(s.StoresUp) >= len(c.stores) && int(s.ShardsFullyReplicated) >= shards && len(s.Routers) >= c.routerCount()
		if complete && len(issuesOf(s)) == 0 {
			return nil
		}
		return fmt.Errorf("%d of %s up, %d of %s fully replicated, %s known; %q",
			s.StoresUp, plural.Of(len(c.stores), "store"), s.ShardsFullyReplicated, plural.Of(shards, "shard"), plural.Of(len(s.Routers), "router"), s.Findings)
	})
}

func (c *cluster) expectStatus(ctx context.Context, broken string, check func(*pdpb.ClusterStatusResponse) error) error {
	pd := c.placement()
	defer pd.Close()
	return c.expect(ctx, broken, func(ctx context.Context) error {
		s, err := pd.ClusterStatus(ctx)
		if err != nil {
			return err
		}
		return check(s)
	})
}

// expectStopRefused checks that the placement driver refuses permission to stop the given store. Call it when
// stopping that store would leave a shard without a majority.
func (c *cluster) expectStopRefused(ctx context.Context, store *process) error {
	pd := c.placement()
	defer pd.Close()
	grant, err := pd.Placement().GrantStop(ctx, store.storeID)
	if err != nil {
		return err
	}
	if grant.Obstacle == "" {
		return Found{store.name + " may stop, although no majority would remain"}
	}
	return nil
}
