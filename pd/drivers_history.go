package pd

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/miruvor/miruvor/pd/health"
	"github.com/miruvor/miruvor/pd/meta"
	"github.com/miruvor/miruvor/pd/meta/etcd"
)

// driverHistories finds the drivers whose data stems from another bootstrap than this driver's (R88). Such a driver
// normally has an etcd of its own. But releases with a constant bootstrap token can form one etcd whose members hold
// different keys, and that outlasts an upgrade.
//
// Every driver compares itself with the others, because the one that is left out has no leader to ask.
type driverHistories struct {
	latest atomic.Pointer[map[string]health.Issue]
}

// issues returns an issue for each driver with another history, by the driver's name.
func (d *driverHistories) issues() map[string]health.Issue {
	return *cmp.Or(d.latest.Load(), new(map[string]health.Issue))
}

func (d *driverHistories) explainNoQuorum() error {
	issues := d.issues()
	if len(issues) == 0 {
		return errNoQuorum
	}
	return fmt.Errorf("this placement driver has no quorum, and %v", issues[slices.Min(slices.Collect(maps.Keys(issues)))])
}

func (s *Server) watchHistories(ctx context.Context) error {
	for member := s.member.Load(); member != nil; {
		found := compareHistories(ctx, member)
		for name, issue := range found {
			if s.histories.issues()[name] != issue {
				s.log.Error("the placement drivers have different histories", "cause", issue.What, "remedy", issue.Todo)
			}
		}
		s.histories.latest.Store(&found)
		pause := linkTestInterval
		if len(found) > 0 || s.election.Load() == nil {
			pause = linkRetryInterval
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return nil
		}
	}
	return nil
}

func compareHistories(ctx context.Context, member *etcd.Server) map[string]health.Issue {
	peers := member.Peers(ctx)
	ctx, cancel := context.WithTimeout(ctx, linkTestInterval)
	defer cancel()
	issues := make([]health.Issue, len(peers))
	var calls sync.WaitGroup
	for i, p := range peers {
		if p.Foreign {
			issues[i] = foreignEtcdIssue(p.Name, member.HasLeader())
			continue
		}
		calls.Go(func() {
			if theirs, err := member.DialPeer(p); err == nil {
				defer theirs.Close()
				issues[i] = compareClusters(ctx, member.Client(), theirs, p.Name)
			}
		})
	}
	calls.Wait()
	found := map[string]health.Issue{}
	for i, issue := range issues {
		if issue.What != "" {
			found[peers[i].Name] = issue
		}
	}
	return found
}

func foreignEtcdIssue(name string, hasQuorum bool) health.Issue {
	issue := health.Issue{
		What: fmt.Sprintf("placement driver %s runs on the directory of another cluster", name),
		Todo: "stop it, move its directory away and start it again (docs/operations/placement-driver.md)",
	}
	if !hasQuorum {
		// This driver may be the one that has to give way.
		issue.Todo = "run `miructl cluster health` against that driver (docs/operations/placement-driver.md)"
	}
	return issue
}

// compareClusters returns an issue if two members of one etcd hold different cluster IDs. It ignores a member that
// does not answer, which [driverLinks] reports.
func compareClusters(ctx context.Context, ours, theirs clientv3.KV, name string) health.Issue {
	// A recovery changes the ID, so read ours both before and after theirs.
	var read [3]meta.Cluster
	for i, from := range []clientv3.KV{ours, theirs, ours} {
		var err error
		if read[i], _, err = meta.ReadCluster(ctx, from); err != nil {
			return health.Issue{}
		}
	}
	if read[0].ID != read[2].ID || read[0].ID == read[1].ID {
		return health.Issue{}
	}
	return health.Issue{
		What: fmt.Sprintf("the placement drivers share an etcd, but %s has the records of cluster %v, and this one those of %v", name, read[1].ID, read[0].ID),
		Todo: "stop all drivers, move their directories away, start them and run `miructl pd recover` (docs/operations/placement-driver.md)",
	}
}
