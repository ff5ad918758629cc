package etcdapi

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/miruvor/miruvor/tools/internal/workload"
	"github.com/miruvor/miruvor/tools/miruload/report"
	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/runner"
)

// greedyQuotas are those of the example in docs/operations/quotas.md.
var greedyQuotas = []string{"--storage=8GiB", "--requests=5000", "--bytes=50MiB", "--watches=2000"}

const (
	greedyKeys, greedyValueBytes = 10_000, 4096
	// greedyConnections is how many the greedy tenant keeps open. Each further one replaces the oldest.
	greedyConnections = 900
	greedyTTL         = 5
)

// greedyTenant repeats several kinds of request as fast as it can.
type greedyTenant struct {
	login login
	loads []*greedyLoad
}

type greedyLoad struct {
	request string
	callers int
	// begin returns the request of one caller, and a function that releases what the caller holds.
	begin        func(c *clientv3.Client) (request func(context.Context) error, end func())
	done, failed atomic.Int64
}

// stateless is a greedyLoad.begin for requests that hold nothing.
func stateless(request func(context.Context, *clientv3.Client) error) func(*clientv3.Client) (func(context.Context) error, func()) {
	return func(c *clientv3.Client) (func(context.Context) error, func()) {
		return func(ctx context.Context) error { return request(ctx, c) }, func() {}
	}
}

func (g *greedyTenant) run(ctx context.Context, duration time.Duration) error {
	value := make([]byte, greedyValueBytes)
	workload.Filler(value, 1)
	put := func(ctx context.Context, c *clientv3.Client) error {
		_, err := c.Put(ctx, podKey(rand.IntN(greedyKeys)), string(value))
		return err
	}
	g.loads = []*greedyLoad{
		{request: "put", callers: 64, begin: stateless(put)},
		{request: "list of all keys", callers: 8, begin: stateless(func(ctx context.Context, c *clientv3.Client) error {
			_, err := list(ctx, c)
			return err
		})},
		{request: "new lease with a key", callers: 8, begin: stateless(grantAndAttach)},
		{request: "new watch of all keys", callers: 6, begin: addWatches},
		{request: "new connection", callers: 1, begin: g.addConnections},
	}
	client, err := g.login.connect(func() {}, g.login.endpoints...)
	if err != nil {
		return err
	}
	defer client.Close()
	// A deadline would reach the routers, which then wait less for the quota.
	running, stop := context.WithCancel(ctx)
	var callers sync.WaitGroup
	for _, l := range g.loads {
		for range l.callers {
			callers.Go(func() { l.repeat(running, client) })
		}
	}
	err = runner.Sleep(ctx, duration)
	stop()
	callers.Wait()
	return err
}

func (l *greedyLoad) repeat(ctx context.Context, c *clientv3.Client) {
	request, end := l.begin(c)
	defer end()
	for ctx.Err() == nil {
		if err := request(ctx); err == nil {
			l.done.Add(1)
		} else if ctx.Err() == nil {
			l.failed.Add(1)
		}
	}
}

func grantAndAttach(ctx context.Context, c *clientv3.Client) error {
	lease, err := c.Grant(ctx, greedyTTL)
	if err == nil {
		_, err = c.Put(ctx, "/leased"+podKey(rand.IntN(maxPods)), "", clientv3.WithLease(lease.ID))
	}
	return err
}

// addWatches adds watches to one stream, and discards their events. It opens another when that has ended.
func addWatches(c *clientv3.Client) (request func(context.Context) error, end func()) {
	create := &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: &pb.WatchCreateRequest{
		Key: []byte(podPrefix), RangeEnd: []byte(clientv3.GetPrefixRangeEnd(podPrefix)), PrevKv: true,
	}}}
	var stream pb.Watch_WatchClient
	return func(ctx context.Context) (err error) {
		if stream == nil {
			if stream, err = pb.NewWatchClient(c.ActiveConnection()).Watch(ctx); err != nil {
				return err
			}
		}
		_ = stream.Send(create) // Recv returns the cause of a failure.
		for {
			switch response, err := stream.Recv(); {
			case err != nil:
				stream = nil
				return err
			case response.Created && response.Canceled:
				return errors.New(response.CancelReason)
			case response.Created:
				return nil
			}
		}
	}, func() {}
}

// addConnections opens connections, and uses each for one request.
func (g *greedyTenant) addConnections(*clientv3.Client) (request func(context.Context) error, end func()) {
	var open [greedyConnections]*clientv3.Client
	next := 0
	request = func(ctx context.Context) (err error) {
		next = (next + 1) % len(open)
		if open[next] != nil {
			open[next].Close()
		}
		if open[next], err = g.login.connect(func() {}, g.login.endpoints[next%len(g.login.endpoints)]); err == nil {
			_, err = open[next].MemberList(ctx)
		}
		return err
	}
	return request, func() {
		for _, c := range open {
			if c != nil {
				c.Close()
			}
		}
	}
}

func (g *greedyTenant) addRows(table *result.Table, duration time.Duration) {
	for _, l := range g.loads {
		runner.AddRow(table, runner.Text("request", l.request), runner.Text("callers", report.Count(float64(l.callers))),
			runner.Text("served per second", report.Figure(float64(l.done.Load())/duration.Seconds())),
			runner.Text("refused per second", report.Figure(float64(l.failed.Load())/duration.Seconds())))
	}
}
