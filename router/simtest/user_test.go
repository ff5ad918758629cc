package simtest

import (
	"bytes"
	"context"
	"flag"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
	"github.com/miruvor/miruvor/router/routing/transact"
	"github.com/miruvor/miruvor/shard/command"
)

const (
	users, turnsPerUser = 4, 12
	// The faults of a seed end once so many pipelines have had an unknown outcome, because each multiplies the orders to try.
	maxLostPipelines = 2
	// Real values of 3 MiB are slow, so only one in so many rounds over all themes and layouts has them.
	roundsPerRealSize = 12
)

// userLayouts are the namespaces in which the users work.
var userLayouts = []struct{ name, namespace string }{{"root", ""}, {"one-shard", resptest.Shop.Name}, {"spread", resptest.Wiki.Name}}

// userFaults take turns by round.
var userFaults = []faults{
	{name: "contention", outdated: 3},
	{name: "kills", loss: 80, election: 12, death: 12},
	{name: "all", refusal: 60, loss: 60, late: 80, cutOff: 100, outdated: 10, election: 30, split: 20, death: 40},
}

// userScene is what one seed of the users' test has beyond its [world].
type userScene struct {
	theme     theme
	namespace string
	// realSize is set if oversized commands exceed the real limit of a transaction, and not that of a [lowLimitStore].
	realSize bool
	// connections numbers the connections of all users.
	connections   atomic.Int64
	lostPipelines atomic.Int64
}

func TestEachHistoryIsOneThatASingleRedisCouldGive(t *testing.T) {
	total, perRound := counts{}, uint64(len(themes)*len(userLayouts))
	count := *seeds
	if !isSet("seeds") {
		count = 2 * uint64(len(userFaults)) * perRound
	}
	for seed := *from; seed-*from < count && !t.Failed(); seed++ {
		layout, round := userLayouts[seed%uint64(len(userLayouts))], seed/perRound
		scene := &userScene{
			theme: themes[seed%perRound/uint64(len(userLayouts))], namespace: layout.namespace,
			realSize: round%roundsPerRealSize == roundsPerRealSize-roundsPerRealSize/4,
		}
		f := userFaults[round%uint64(len(userFaults))]
		t.Run(fmt.Sprint(seed, "-", scene.theme.name, "-", layout.name, "-", f.name), func(t *testing.T) {
			for _, op := range judgeSeed(t, seed, f, scene) {
				total[fmt.Sprint(op.kind, " ", op.outcome, " in ", layout.name)]++
				total[string(op.outcome)]++
			}
		})
	}
	t.Log(total)
	if t.Failed() || count < 2*uint64(len(userFaults))*perRound {
		return
	}
	// Any history of refusals would pass.
	for _, layout := range userLayouts {
		for _, kind := range []string{"set", "keys", "admit", "flushdb", "guarded exec", "oversized mset", "oversized mget"} {
			if event := fmt.Sprint(kind, " ", succeeded, " in ", layout.name); total[event] == 0 {
				t.Errorf("no seed had the event %q", event)
			}
		}
	}
	if total[string(unknown)] == 0 {
		t.Error("no fault has left an outcome unknown")
	}
}

func judgeSeed(t *testing.T, seed uint64, f faults, scene *userScene) (history []*operation) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		w := newWorldOf(t, seed, f, scene)
		byUser := make([][]*operation, users)
		w.injectFaultsDuring(users, func(i int) { byUser[i] = newUser(w, i).run() })
		history = append(slices.Concat(byUser...), newUser(w, 0).readAll()...)
		w.stop()
	})
	if err := checkAsOneRedis(history); err != nil {
		t.Fatalf("safety violation: %v\nrepeat: go test ./router/simtest -run SingleRedis -from %d -seeds 1 -count 20", err, seed)
	}
	for _, op := range history {
		if op.outcome == unknown && f == userFaults[0] {
			t.Errorf("without a fault: %v", op)
		}
	}
	return history
}

// configure leaves everything that could change a result at its default.
func (s *userScene) configure(c *resp.Config) {
	c.Pipelines, c.WideAfterKeys = "", 0
	c.Guard, c.Namespace, c.AllowFlush = resptest.GuardWithNamespaces(), s.namespace, true
	c.Store = lowLimitStore{c.Store, s.realSize}
}

// lowLimitStore refuses a client's transaction that has too many operations on [largeKeys], as if their values were
// too large for it. Jobs have higher limits, and are not affected.
type lowLimitStore struct {
	resp.Store
	realSize bool
}

func (s lowLimitStore) StartTxn(ctx context.Context, r *kvpb.Request, o transact.Options, respond func(transact.Result)) {
	large := 0
	for _, key := range resptest.KeysOfRequest(r) {
		if slices.ContainsFunc(largeKeys, func(name string) bool { return bytes.HasSuffix(key, []byte(name)) }) {
			large++
		}
	}
	if large < len(largeKeys) || (s.realSize && r.SizeVT() <= command.MaxBatchBytes) {
		s.Store.StartTxn(ctx, r, o, respond)
		return
	}
	respond(transact.Result{Response: kvpb.ErrorResponse(redislimit.Request.Detail("the transaction is too large"))})
}

func isSet(name string) (set bool) {
	flag.Visit(func(f *flag.Flag) { set = set || f.Name == name })
	return set
}
