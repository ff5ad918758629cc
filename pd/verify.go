package pd

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/health"
	"github.com/miruvor/miruvor/pd/meta"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// VerifyShards starts comparing the data of the requested shards' replicas. It does not wait, and returns the
// progress so far. The client must repeat the call until all shards are done.
func (a *admin) VerifyShards(ctx context.Context, req *pdpb.VerifyShardsRequest) (*pdpb.VerifyShardsResponse, error) {
	return askVerifier(ctx, a, (*cluster.Verifier).Request, req)
}

// RebuildReplica replaces a replica's data with a fresh copy. req.Copy is the ID of the data to replace, which keeps
// a retried call from replacing the fresh copy too.
//
// If req.Copy is zero, the driver looks up the current ID. It saves that ID in etcd, for use by retries of the same
// call.
func (a *admin) RebuildReplica(ctx context.Context, req *pdpb.RebuildReplicaRequest) (*pdpb.RebuildReplicaResponse, error) {
	if req.Copy == 0 {
		// Clone the request, because chooseCopy modifies it on the coordinator's goroutine, possibly after this call
		// has returned.
		req = proto.CloneOf(req)
		if err := a.do(ctx, func(c *coordinator) error { return c.chooseCopy(ctx, req) }); err != nil {
			return nil, err
		}
	}
	return askVerifier(ctx, a, (*cluster.Verifier).Rebuild, req)
}

func (c *coordinator) chooseCopy(ctx context.Context, req *pdpb.RebuildReplicaRequest) error {
	chosen, repeated, err := c.metaTerm.ReadCallTarget(ctx, client.CallID(ctx))
	if repeated || err != nil {
		req.Copy = uint32(chosen)
		return err
	}
	c.withVerifier(func(x *cluster.Verifier) { req.Copy = x.CopyOf(ident.ShardID(req.Shard), ident.StoreID(req.Store)) })
	if req.Copy == 0 {
		return nil // The store has reported no data for this shard. Verifier.Rebuild runs next, and returns a suitable error.
	}
	return c.metaTerm.WriteCallTarget(ctx, client.CallID(ctx), uint64(req.Copy))
}

func askVerifier[Req, Resp any](ctx context.Context, a *admin, ask func(*cluster.Verifier, Req, time.Time) (*Resp, error), req Req) (*Resp, error) {
	var resp *Resp
	err := a.do(ctx, func(c *coordinator) (err error) {
		c.withVerifier(func(x *cluster.Verifier) { resp, err = ask(x, req, time.Now()) })
		if err != nil {
			return meta.Refuse("%v", err)
		}
		c.wakeCoordinator()
		return nil
	})
	if err != nil {
		return nil, err
	}
	return resp, nil
}

func (t *term) withVerifier(do func(*cluster.Verifier)) {
	t.withView(func(*cluster.View) { do(t.verifier) })
}

// advanceVerification continues the background check that all replicas of a shard hold the same data. It saves the
// progress in etcd. If some progress is lost, the next leading driver just compares some keys again. Only the
// coordinator calls it.
func (t *term) advanceVerification(ctx context.Context) error {
	var instructs bool
	var unsaved map[ident.ShardID]*pdpb.VerifyRecord
	t.withVerifier(func(x *cluster.Verifier) {
		instructs = x.Step(time.Now())
		unsaved = x.Unsaved(meta.MaxVerifyWrites)
	})
	if instructs {
		t.instructions.notify()
	}
	if len(unsaved) == 0 {
		return nil
	}
	if err := t.metaTerm.WriteVerifications(ctx, unsaved); err != nil {
		return err
	}
	t.withVerifier(func(x *cluster.Verifier) { x.Saved(unsaved) })
	return nil
}

// seesDifferingKeys reports whether health may name the keys in which replicas differ. Only administrators see them.
func (t *term) seesDifferingKeys(p principal) bool {
	return (!t.policy.Load().Enabled() && !p.ofNamespace()) || p.owner || (p.user != nil && p.user.Administers())
}

// findDifferences returns health issues for the replicas whose data differs from the rest of their shard.
func (t *term) findDifferences(withKeys bool) (issues []health.Issue) {
	t.withVerifier(func(x *cluster.Verifier) { issues = health.DifferenceIssues(x.Differences(), withKeys) })
	return issues
}

type verifyMetrics struct{ replicas, age, interval *prometheus.Desc }

func newVerifyMetrics() verifyMetrics {
	desc := func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc("miruvor_pd_verify_"+name, help, labels, nil)
	}
	return verifyMetrics{
		replicas: desc("replicas", "Replicas by verdict: good, unchecked (also during a pass), damaged, differs or disputed.", "verdict"),
		age:      desc("age_seconds", "Longest time since a shard was created, or a pass began that found all its replicas good."),
		interval: desc("interval_seconds", "The setting verify.interval."),
	}
}

func (m verifyMetrics) describe(ch chan<- *prometheus.Desc) {
	ch <- m.replicas
	ch <- m.age
	ch <- m.interval
}

func (m verifyMetrics) collect(ch chan<- prometheus.Metric, t *term) {
	var verdicts map[pdpb.VerifyVerdict]int
	var age, interval time.Duration
	t.withVerifier(func(x *cluster.Verifier) {
		verdicts, age = x.Overview(time.Now())
		interval = x.Interval
	})
	for verdict, n := range verdicts {
		ch <- gauge(m.replicas, n, verdict.Word())
	}
	ch <- gauge(m.age, int(age.Seconds()))
	ch <- gauge(m.interval, int(interval.Seconds()))
}
