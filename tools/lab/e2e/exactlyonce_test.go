package e2e

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/router/client"
)

// The numbers of increments, counters and concurrent callers.
const (
	increments = 100_000
	tallies    = 48
	counting   = 192
)

// Increments in a session go through two routers during leader crashes and transfers, router
// crashes and broken connections. No call may fail, each must return a distinct sum, and every
// counter must end at the exact total.
func TestEndToEndIncrementsOfASessionCountOnce(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := startCluster(t, 3, 16)
	second := c.secondRouter()
	line := newFlakyProxy(t, second.addr)
	kv, err := client.Open(t.Context(), c.router.addr+","+line.addr(), client.Options{Timeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	defer kv.Close()

	begin := time.Now()
	count := beginCount(kv, increments)
	faults := []func() string{
		c.killLeader, c.killRouter(c.router), c.transferLeaders, c.killRouter(second),
		c.killLeader, c.transferLeaders, c.killRouter(second), c.killRouter(c.router),
		c.killLeader, c.killRouter(c.router), c.transferLeaders, c.killLeader,
	}
	for i, fault := range faults {
		due := int64(increments * (i + 1) / (len(faults) + 1))
		count.await(t, due)
		at := count.done.Load()
		t.Logf("after %6d increments: %s", at, fault())
	}
	count.calling.Wait()
	t.Logf("%d increments by %d callers in %v, %d faults, the line was cut %d times",
		increments, counting, time.Since(begin).Round(time.Millisecond), len(faults), line.cuts.Load())
	count.check(t, kv)
}

// count is a running load of increments.
type count struct {
	total, next, done atomic.Int64
	calling           sync.WaitGroup

	mu   sync.Mutex
	sums [tallies][]int64 // returned to callers, by counter
	errs []error
}

func beginCount(kv *client.Client, total int64) *count {
	n := &count{}
	n.total.Store(total)
	for range counting {
		n.calling.Go(func() {
			for {
				call := n.next.Add(1) - 1
				if call >= total {
					return
				}
				tally := call % tallies
				sum, err := kv.Increment(context.Background(), tallyKey(tally), 1)
				n.note(tally, sum, err)
			}
		})
	}
	return n
}

func tallyKey(tally int64) []byte { return fmt.Appendf(nil, "tally/%d", tally) }

func (n *count) note(tally, sum int64, err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.sums[tally] = append(n.sums[tally], sum)
	if err != nil {
		n.errs = append(n.errs, err)
	}
	n.done.Add(1)
}

// await waits until so many increments are done, or all.
func (n *count) await(t *testing.T, due int64) {
	t.Helper()
	eventually(t, 2*time.Minute, fmt.Sprintf("%d increments", due), func() error {
		if done := n.done.Load(); done < due && !n.ended() {
			return fmt.Errorf("%d are done", done)
		}
		return nil
	})
}

func (n *count) ended() bool { return n.done.Load() == n.total.Load() }

// check verifies the returned sums and the final counters.
func (n *count) check(t *testing.T, kv *client.Client) {
	if len(n.errs) > 0 {
		t.Errorf("%d calls failed, the first with: %v", len(n.errs), n.errs[0])
	}
	held := int64(0)
	for tally, sums := range n.sums {
		slices.Sort(sums)
		for i, sum := range sums {
			if sum != int64(i+1) {
				t.Errorf("safety violation: counter %d: the sums that were told are not 1 to %d: %d stands in place %d", tally, len(sums), sum, i+1)
				break
			}
		}
		record, _, err := kv.Get(t.Context(), tallyKey(int64(tally)))
		if err != nil {
			t.Fatal(err)
		}
		value, err := strconv.ParseInt(string(record.Value), 10, 64)
		if err != nil || value != int64(len(sums)) {
			t.Errorf("safety violation: counter %d holds %q after %d increments", tally, record.Value, len(sums))
		}
		held += value
	}
	if held != n.total.Load() {
		t.Errorf("safety violation: the counters hold %d together, after %d increments", held, n.total.Load())
	}
}

// secondRouter starts one more router of the cluster.
func (c *cluster) secondRouter() *process {
	c.t.Helper()
	r := newRouter(c.t, filepath.Join(c.t.TempDir(), "router-2"), c.pd.addr)
	r.spec.Name = "router 2"
	r.start()
	eventually(c.t, time.Minute, "router 2 to be ready", r.ready)
	return r
}

// killLeader kills the store that leads most shards, and starts it again when
// another leads them.
func (c *cluster) killLeader() string {
	c.storesServe()
	victim := c.leadsMost()
	p := c.stores[victim.ID-1]
	p.kill()
	eventually(c.t, 30*time.Second, "others to lead", func() error {
		for _, s := range c.shardList() {
			if s.LeaderStore == 0 || s.LeaderStore == victim.ID { // a report from before the crash
				return fmt.Errorf("store %d leads shard %d", s.LeaderStore, s.ID)
			}
		}
		return nil
	})
	p.start()
	return fmt.Sprintf("killed store %d, which led %d shards", victim.ID, victim.Leaders)
}

// killRouter returns a fault that kills and restarts a router.
func (c *cluster) killRouter(r *process) func() string {
	return func() string {
		r.kill()
		r.start()
		eventually(c.t, 30*time.Second, r.spec.Name+" to be ready", r.ready)
		return "killed " + r.spec.Name
	}
}

// transferLeaders transfers the leadership of every shard that can. Right after the death of a
// store none may: earlier transfers still wait for that store, or no follower is reported as caught up.
func (c *cluster) transferLeaders() string {
	handed := 0
	eventually(c.t, time.Minute, "a leader to hand over", func() error {
		for _, s := range c.shardList() {
			if miructl(c.t, "", c.pd.addr, "shard", "transfer-leader", fmt.Sprint(s.ID)).code == 0 {
				handed++
			}
		}
		if handed == 0 {
			return errors.New("every shard has refused")
		}
		return nil
	})
	return fmt.Sprintf("had %d leaders hand over", handed)
}
