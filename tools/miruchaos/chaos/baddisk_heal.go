package chaos

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/adminview"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/internal/launch"
	"github.com/miruvor/miruvor/tools/internal/proc"
)

const (
	// healTakes is the timeout for the cluster to repair itself. It is long because, after repeated restarts, a store
	// gets no new replicas for a minute.
	healTakes = 2 * time.Minute
	// crashLoop is the number of restarts that count as a crash loop. The test fails if the store restarts this many
	// times while the test waits for a repair.
	crashLoop = 10
)

var errNeedsPerson error = Found{"the cluster asks for an administrator"}

// heal makes the cluster notice the damaged data by reading it. It then waits until the cluster has repaired itself,
// and each shard has three good replicas.
func (t *diskTrial) heal(ctx context.Context, withStop bool) error {
	began := time.Now()
	if err := t.awaitRepair(ctx, t.victimServes); err != nil {
		return err
	}
	readers := []func(context.Context) error{t.load.readAll, t.load.createCold, t.verify}
	for _, i := range t.random.Perm(len(readers)) {
		// A read of damaged data is allowed to fail. If it returns wrong data instead, t.load records that as a
		// violation.
		_ = readers[i](ctx)
	}
	if withStop {
		if err := t.cluster.stopIfAllowed(ctx, &t.said, t.bystander(), askDuringRepair); err != nil {
			return err
		}
	}
	keys := t.load.keys()
	err := t.awaitRepair(ctx, func(ctx context.Context) error {
		if err := t.discardUnreadableLogs(ctx); err != nil {
			return err
		}
		if err := t.checkReplicas(ctx, keys); err != nil {
			return err
		}
		return t.verify(ctx)
	})
	if err == nil {
		t.healing = max(t.healing, time.Since(began))
	}
	return err
}

// awaitRepair polls the given check until it shows that the cluster has repaired itself. After a timeout, the error
// says whether cluster health asks for an administrator's action.
func (t *diskTrial) awaitRepair(ctx context.Context, holds func(context.Context) error) error {
	before := t.supervisor.restarts.Load()
	err := launch.Await(ctx, healTakes, func(ctx context.Context) error {
		if t.supervisor.restarts.Load()-before >= crashLoop {
			return launch.Fatal(fmt.Errorf("the store exits at every start: %s", proc.Tail(t.victim.spec.Log, 1)))
		}
		if err := t.cluster.running(); err != nil {
			return err
		}
		err := holds(ctx)
		if err != nil {
			time.Sleep(probeEvery) // the check is too expensive to repeat as often as Await would
		}
		return err
	})
	if err == nil || ctx.Err() != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, mendTakes)
	defer cancel()
	status, failure := t.pd.ClusterStatus(ctx)
	if failure == nil && t.cluster.running() == nil && adminview.HealthOf(status).Health == adminview.ActionRequired {
		return fmt.Errorf("%w: %w", errNeedsPerson, err)
	}
	return Found{"the cluster neither heals nor asks for an administrator: " + err.Error()}
}

// victimServes returns nil if the store with the disk fault answers requests. It scans a prefix that has no keys, so
// that it does not read the damaged data.
func (t *diskTrial) victimServes(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	routes, err := t.cluster.routes(ctx)
	if err != nil {
		return err
	}
	return findKeys(ctx, t.victim.addr, routes[0], "absent/", nil, nil)
}

// verify runs "miructl cluster verify", which reads and compares all replicas. The test cannot wait for the cluster's
// own background comparison, which takes a day.
func (t *diskTrial) verify(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, mendTakes)
	defer cancel()
	_, err := t.cluster.miructl(ctx, t.cluster.router, "cluster", "verify")
	return err
}

// discardUnreadableLogs does what health asks for after a bad sector in a Raft log. Any other kept copy fails the trial.
func (t *diskTrial) discardUnreadableLogs(ctx context.Context) error {
	list, err := t.pd.ListStores(ctx)
	for _, s := range list.GetStores() {
		for _, c := range s.Stats.GetKept() {
			if c.UnreadableLog && s.Store.State != metapb.StoreState_STORE_STATE_REMOVED {
				err = errors.Join(err, t.pd.Placement().DiscardKeptCopy(ctx, &pdpb.DiscardKeptCopyRequest{Store: s.Store.Id, Name: c.Name}))
			}
		}
	}
	return err
}

// checkReplicas returns an error unless the cluster is healthy, and every store has a voting replica of each shard.
// Each replica must hold those of the given keys that belong to its shard.
func (t *diskTrial) checkReplicas(ctx context.Context, keys []string) error {
	status, err := t.pd.ClusterStatus(ctx)
	if err != nil {
		return err
	}
	for _, f := range status.Details {
		if f.Kind == pdpb.FindingReplicaDiffers || f.Kind == pdpb.FindingReplicasDisagree {
			t.load.noteWrong("%s", f.What)
			return launch.Fatal(errors.New("the replicas differ"))
		}
	}
	if !isHealthy(status) {
		return fmt.Errorf("health says %s: %q", adminview.HealthOf(status).Title(), status.Findings)
	}
	routes, err := t.cluster.routes(ctx)
	if err != nil {
		return err
	}
	for _, route := range routes {
		if !hasOnlyVoters(route) {
			return fmt.Errorf("shard %d has the members %v", route.Shard, route.Peers)
		}
		for _, store := range t.cluster.stores {
			if err := t.load.checkReplica(ctx, store.addr, route, keys); err != nil {
				return fmt.Errorf("shard %d on %s: %w", route.Shard, store.name, err)
			}
		}
		t.newStoreID = !slices.ContainsFunc(route.Peers, func(p *metapb.Peer) bool { return p.Store == t.victim.storeID })
	}
	return nil
}

func hasOnlyVoters(route *pdpb.Route) bool {
	return len(route.Peers) == replicas && !slices.ContainsFunc(route.Peers, func(p *metapb.Peer) bool { return p.Role != metapb.PeerRole_PEER_ROLE_VOTER })
}

var (
	complaint = regexp.MustCompile(`level=(?:WARN|ERROR) msg=("[^"]*"|\S+)`)
	// usualComplaint matches warnings that have nothing to do with the disk. Even a healthy store logs them.
	usualComplaint = regexp.MustCompile(`TLS|reachable`)
)

// noteEffect records the first sign that the store has noticed the fault. It searches the store's log from logOffset on.
func (t *diskTrial) noteEffect(logOffset int64) {
	text, _ := os.ReadFile(t.victim.spec.Log) // if the log is unreadable, the fault counts as unnoticed
	for _, match := range complaint.FindAllSubmatch(text[min(int(logOffset), len(text)):], -1) {
		if !usualComplaint.Match(match[1]) {
			t.effect = "it logged " + string(match[1])
			return
		}
	}
	switch {
	case t.supervisor.restarts.Load() > 0:
		t.effect = "it exited"
	case t.newStoreID:
		t.effect = "it lost its replicas"
	case t.file.provoke != nil && t.cluster.logged("a snapshot was not installed"):
		t.effect = "a snapshot failed"
	case t.harm.needsFUSE && t.file.provoke == nil:
		if hits, err := t.victim.disk.Hits(); err == nil && hits > 0 {
			t.effect = "its I/O met the fault"
		}
	}
}
