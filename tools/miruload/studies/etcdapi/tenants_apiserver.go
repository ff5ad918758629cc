package etcdapi

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"

	"github.com/miruvor/miruvor/tools/internal/workload"
)

// These figures were counted on Kubernetes 1.34 with its controller manager and scheduler, and without nodes. The probe and the
// announcement of the address were not, and have the periods of kubeadm and of the API server's defaults.
const (
	// An API server has a client for each resource, and a few more. Each client connects to every endpoint.
	apiClients       = 61
	watchedResources = 56
	// The objects that a new cluster has.
	firstObjects, objectBytes = 192, 768
	leaseBytes                = 512

	keepaliveTime, keepaliveTimeout = 30 * time.Second, 10 * time.Second
	// The controller manager and the scheduler renew their leases every leaderPeriod, and the API server every serverPeriod.
	leaderPeriod, serverPeriod = 2 * time.Second, 10 * time.Second
	// probePeriod is that of kubeadm's readiness probe.
	probePeriod = time.Second
	// Each resource's objects are counted every countPeriod, with a consistent list from the cache.
	countPeriod    = time.Minute
	progressPeriod = 100 * time.Millisecond
	statusPeriod   = 30 * time.Second
	compactPeriod  = 5 * time.Minute
	endpointTTL    = 15
)

// login is what an API server needs to reach its etcd.
type login struct {
	endpoints []string
	tls       *tls.Config
}

// connect returns a client with the options of Kubernetes. It calls "dialed" for each new connection.
func (l login) connect(dialed func(), endpoints ...string) (*clientv3.Client, error) {
	dial := func(ctx context.Context, addr string) (net.Conn, error) {
		dialed()
		return new(net.Dialer).DialContext(ctx, "tcp", addr)
	}
	return clientv3.New(clientv3.Config{
		Endpoints: endpoints, TLS: l.tls, Logger: zap.NewNop(), DialKeepAliveTime: keepaliveTime, DialKeepAliveTimeout: keepaliveTimeout,
		DialOptions: []grpc.DialOption{
			grpc.WithContextDialer(dial), grpc.WithConnectParams(grpc.ConnectParams{Backoff: backoff.DefaultConfig, MinConnectTimeout: requestTimeout}),
		},
	})
}

// status asks over a new connection, as etcd's client does.
func (l login) status(ctx context.Context, endpoint string) error {
	c, err := l.connect(func() {}, endpoint)
	if err != nil {
		return err
	}
	defer c.Close()
	_, err = pb.NewMaintenanceClient(c.ActiveConnection()).Status(ctx, &pb.StatusRequest{}, grpc.WaitForReady(true))
	return err
}

// apiServer makes the requests of a Kubernetes API server whose cluster is idle.
type apiServer struct {
	fleet   *fleet
	login   login
	clients []*clientv3.Client
	// caches has the watched resources. The first is that of the leases.
	caches []*cache
	dials  atomic.Int64
	// made counts the updates of leases, and seen their events.
	made, seen atomic.Int64
}

// cache follows one resource.
type cache struct {
	client *clientv3.Client
	prefix string
	// revision is the latest one that the watch has reported. "moved" gets an element when it changes.
	revision atomic.Int64
	moved    chan struct{}
}

func resourcePrefix(n int) string { return fmt.Sprintf("/registry/resource-%02d/", n) }

func (s *apiServer) start(ctx context.Context, l login) error {
	s.login = l
	connections := int64(apiClients * len(l.endpoints))
	dialed := func() {
		if s.dials.Add(1) > connections {
			s.fleet.fail(&s.fleet.connections, errors.New("it has lost a connection"))
		}
	}
	for range apiClients {
		c, err := l.connect(dialed, l.endpoints...)
		if err != nil {
			return err
		}
		s.clients = append(s.clients, c)
	}
	if err := s.fleet.cluster.Await(ctx, requestTimeout, s.fill); err != nil {
		return err
	}
	for n, c := range s.clients {
		var listed *clientv3.GetResponse
		if err := s.fleet.cluster.Await(ctx, requestTimeout, func(ctx context.Context) (err error) {
			listed, err = c.Get(ctx, resourcePrefix(n), clientv3.WithPrefix())
			return err
		}); err != nil {
			return err
		}
		if n < watchedResources {
			s.watch(&cache{client: c, prefix: resourcePrefix(n), moved: make(chan struct{}, 1)}, listed.Header.Revision)
		}
	}
	return s.fleet.cluster.Await(ctx, requestTimeout, func(context.Context) error {
		if dials := s.dials.Load(); dials < connections {
			return fmt.Errorf("it has %d of %d connections", dials, connections)
		}
		return nil
	})
}

func (s *apiServer) fill(ctx context.Context) error {
	for first := 0; first < firstObjects; first += bulkKeys {
		var puts []clientv3.Op
		for n := first; n < min(first+bulkKeys, firstObjects); n++ {
			value := make([]byte, objectBytes)
			workload.Filler(value, uint64(n))
			puts = append(puts, clientv3.OpPut(fmt.Sprint(resourcePrefix(1+n%(watchedResources-1)), n), string(value)))
		}
		if _, err := s.clients[0].Txn(ctx).Then(puts...).Commit(); err != nil {
			return err
		}
	}
	return nil
}

func (s *apiServer) watch(c *cache, listed int64) {
	s.caches = append(s.caches, c)
	c.revision.Store(listed)
	responses := c.client.Watch(clientv3.WithRequireLeader(s.fleet.alive), c.prefix,
		clientv3.WithPrefix(), clientv3.WithPrevKV(), clientv3.WithProgressNotify(), clientv3.WithRev(listed+1))
	go func() {
		versions := map[string]int64{}
		var ended error
		for response := range responses {
			ended = response.Err()
			for _, event := range response.Events {
				s.receive(event, versions)
			}
			c.revision.Store(response.Header.Revision)
			select {
			case c.moved <- struct{}{}:
			default:
			}
		}
		s.fleet.fail(&s.fleet.connections, errors.Join(errors.New("a watch has ended"), ended))
	}()
}

// receive checks that an event follows the previous one of its key.
func (s *apiServer) receive(event *clientv3.Event, versions map[string]int64) {
	key := string(event.Kv.Key)
	if want := versions[key] + 1; event.Kv.Version != want || len(event.Kv.Value) != leaseBytes {
		s.fleet.fail(&s.fleet.events, fmt.Errorf("a watch has got version %d of %s instead of %d", event.Kv.Version, key, want))
	} else {
		s.fleet.events.add(epoch.Add(time.Duration(binary.BigEndian.Uint64(event.Kv.Value))))
	}
	versions[key] = event.Kv.Version
	s.seen.Add(1)
}

// epoch is the origin of the times in the values of leases.
var epoch = time.Now()

func (s *apiServer) run() {
	f, others := s.fleet, s.clients[watchedResources:]
	f.every(leaderPeriod, &f.updates, s.renewal("kube-controller-manager"))
	f.every(leaderPeriod, &f.updates, s.renewal("kube-scheduler"))
	f.every(serverPeriod, &f.updates, s.renewal("apiserver"))
	f.every(serverPeriod, &f.updates, func(ctx context.Context) error { return announce(ctx, others[0]) })
	f.every(compactPeriod, &f.updates, s.compaction(others[1]))
	f.every(probePeriod, &f.gets, func(ctx context.Context) error {
		_, err := others[2].Get(ctx, "/registry/health")
		return err
	})
	for _, endpoint := range s.login.endpoints {
		f.every(statusPeriod, &f.statuses, func(ctx context.Context) error { return s.login.status(ctx, endpoint) })
	}
	for _, c := range s.caches {
		f.every(countPeriod, &f.lists, c.catchUp)
	}
}

// renewal returns the request that updates one of Kubernetes' own leases, which is an ordinary key.
func (s *apiServer) renewal(holder string) func(context.Context) error {
	leases, revision := s.caches[0], int64(0)
	key, value := leases.prefix+holder, make([]byte, leaseBytes)
	workload.Filler(value, 1)
	return func(ctx context.Context) error {
		binary.BigEndian.PutUint64(value, uint64(time.Since(epoch)))
		done, err := leases.client.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(key), "=", revision)).
			Then(clientv3.OpPut(key, string(value))).Else(clientv3.OpGet(key)).Commit()
		if err != nil {
			return err
		}
		if !done.Succeeded {
			return fmt.Errorf("%s has lost revision %d, although no other client writes it", key, revision)
		}
		revision = done.Header.Revision
		s.made.Add(1)
		return nil
	}
}

// announce writes the API server's address with a new lease, and lists those of all API servers.
func announce(ctx context.Context, c *clientv3.Client) error {
	const prefix, address = "/registry/masterleases/", "10.0.0.1"
	lease, err := c.Grant(ctx, endpointTTL)
	if err != nil {
		return err
	}
	if _, err := c.Put(ctx, prefix+address, address, clientv3.WithLease(lease.ID)); err != nil {
		return err
	}
	_, err = c.Get(ctx, prefix, clientv3.WithPrefix())
	return err
}

// compaction returns the request that compacts to the revision of its previous call.
func (s *apiServer) compaction(c *clientv3.Client) func(context.Context) error {
	floor := s.caches[0].revision.Load()
	return func(ctx context.Context) error {
		marked, err := c.Put(ctx, "compact_rev_key", fmt.Sprint(floor))
		if err != nil {
			return err
		}
		_, err = c.Compact(ctx, floor)
		floor = marked.Header.Revision
		return err
	}
}

// catchUp reads the present revision, and requests progress until the watch has reached it.
func (c *cache) catchUp(ctx context.Context) error {
	got, err := c.client.Get(ctx, c.prefix, clientv3.WithLimit(1))
	if err != nil {
		return err
	}
	again := time.NewTimer(0)
	defer again.Stop()
	for c.revision.Load() < got.Header.Revision {
		select {
		case <-c.moved:
		case <-again.C:
			if err := c.client.RequestProgress(clientv3.WithRequireLeader(ctx)); err != nil {
				return err
			}
			again.Reset(progressPeriod)
		case <-ctx.Done():
			return fmt.Errorf("the watch of %s has not reached revision %d: %w", c.prefix, got.Header.Revision, ctx.Err())
		}
	}
	return nil
}

func (s *apiServer) close() {
	var closing sync.WaitGroup
	for _, c := range s.clients {
		closing.Go(func() { c.Close() })
	}
	closing.Wait()
	s.clients = nil
}
