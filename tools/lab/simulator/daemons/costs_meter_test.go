package daemons

import (
	"context"
	"io"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/kvnode"
	"github.com/miruvor/miruvor/pd"
	pdclient "github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/engine/mem"
)

// A resource is one kind of cost, by its name in the reference.
type resource string

const (
	reads   resource = "reads"   // from the engine
	writes  resource = "writes"  // to the engine
	traffic resource = "traffic" // between router and store, where a record is one write to the connection
)

type amount struct{ records, bytes int }

type cost map[resource]amount

// meter counts what a cluster of one store and one router does.
type meter struct {
	mu   sync.Mutex
	cost cost
}

func (m *meter) add(r resource, records, bytes int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.cost[r] = amount{m.cost[r].records + records, m.cost[r].bytes + bytes}
}

// take returns the cost since the last call.
func (m *meter) take() (c cost) {
	synctest.Wait()
	m.mu.Lock()
	defer m.mu.Unlock()
	c, m.cost = m.cost, cost{}
	return c
}

// settle lets the store finish its background work, such as reclaiming deleted collections.
func (m *meter) settle() {
	for m.take()[writes].records > 0 {
		time.Sleep(100 * time.Millisecond) // in virtual time
	}
}

// startMetered starts a cluster, and connects to a namespace of one shard. The network has no latency, so virtual time
// does not pass during a command, and no periodic work is counted with it. The store caches no nodes.
func startMetered(t *testing.T) (*meter, *redistest.Conn) {
	time.Sleep(30 * 365 * 24 * time.Hour) // a bubble begins in 2000, before the epoch of versions
	must := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	site, m := NewSite(io.Discard), &meter{cost: cost{}}
	site.network.latency = 0
	driver, store, front := site.newMachine(t.TempDir()), site.newMachine(t.TempDir()), site.newMachine(t.TempDir())
	life, drivers, redisAddr := t.Context(), []string{driver.Addr()}, front.host+":3"
	network := site.network.attach(life, nil)
	var running sync.WaitGroup
	t.Cleanup(func() {
		running.Wait()
		time.Sleep(time.Minute) // in virtual time, until the last timeouts have ended
	})
	start := func(d daemon, err error) {
		must(err)
		running.Go(func() { d.Run(life) })
	}
	disk := newEtcdDisk()
	must(disk.startOn(life, driver))
	start(pd.New(pd.Config{
		Name: "pd", DataDir: driver.dir, Addr: driver.Addr(), InitialStores: 1, Shards: 1, Log: site.log,
		Listen: network.listen, Dial: network.dial, Etcd: newEtcd(1).connect(life, driver, disk),
	}))
	start(kvnode.New(kvnode.Config{
		DataDir: store.dir, RaftLogDir: store.logDir(), Addr: store.Addr(), MetricsAddr: store.host + ":2", PDs: drivers, Log: site.log,
		CollectionCacheBytes: 1, Workers: 1, Readers: 1, NoReadBoost: true, StopTimeout: stopTimeout, Listen: network.listen, Dial: network.dial,
		OpenEngine: func(string, prometheus.Registerer) (engine.Engine, error) {
			return meteredEngine{mem.New(mem.Options{}), m}, nil
		},
	}))
	start(router.New(router.Config{
		Addr: front.Addr(), MetricsAddr: front.host + ":2", RedisAddr: redisAddr, RedisNamespace: "app", HTTPAddr: router.Off,
		PD: drivers, Log: site.log, StopTimeout: stopTimeout, Listen: network.listen,
		Dial: func(ctx context.Context, addr string) (net.Conn, error) {
			c, err := network.dial(ctx, addr)
			if err != nil || addr != store.Addr() {
				return c, err
			}
			return meteredConn{c, m}, nil
		},
	}))
	time.Sleep(10 * time.Second) // in virtual time
	admin, err := pdclient.Open(drivers, pdclient.Options{Dial: network.dial})
	must(err)
	defer admin.Close()
	_, err = admin.EditAccess(life, func(p *pdpb.AccessPolicy) error {
		p.Namespaces = []*pdpb.Namespace{{Name: "app", Id: 1}}
		return nil
	})
	must(err)
	time.Sleep(10 * time.Second) // in virtual time
	c, err := network.dial(life, redisAddr)
	must(err)
	return m, redistest.Over(t, c)
}

type meteredConn struct {
	net.Conn
	meter *meter
}

func (c meteredConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.meter.add(traffic, 0, n)
	return n, err
}

func (c meteredConn) Write(p []byte) (int, error) {
	c.meter.add(traffic, 1, len(p))
	return c.Conn.Write(p)
}

type meteredEngine struct {
	engine.Engine
	meter *meter
}

func (e meteredEngine) Commit(b engine.Batch, sync bool) error {
	e.meter.add(writes, b.Len(), b.Size())
	return e.Engine.Commit(b, sync)
}

func (e meteredEngine) View(s engine.Space) (engine.View, error) {
	v, err := e.Engine.View(s)
	return meteredView{v, e.meter}, err
}

func (e meteredEngine) FixedView(s engine.Space) (engine.FixedView, error) {
	snapshot, err := e.Engine.FixedView(s)
	return meteredFixedView{snapshot, e.meter}, err
}

type meteredFixedView struct {
	engine.FixedView
	meter *meter
}

func (s meteredFixedView) Get(key []byte) ([]byte, bool, error) {
	value, ok, err := s.FixedView.Get(key)
	s.meter.add(reads, 1, len(value))
	return value, ok, err
}

func (s meteredFixedView) Iterate(lower, upper []byte) (engine.Iterator, error) {
	it, err := s.FixedView.Iterate(lower, upper)
	return meteredIterator{it, s.meter}, err
}

type meteredView struct {
	engine.View
	meter *meter
}

func (v meteredView) Get(key []byte) ([]byte, bool, error) {
	value, ok, err := v.View.Get(key)
	v.meter.add(reads, 1, len(value))
	return value, ok, err
}

func (v meteredView) GetMany(keys [][]byte, found func(int, []byte, bool)) error {
	return v.View.GetMany(keys, v.counting(found))
}

func (v meteredView) GetCached(keys [][]byte, found func(int, []byte, bool)) error {
	return v.View.GetCached(keys, v.counting(found))
}

func (v meteredView) counting(found func(int, []byte, bool)) func(int, []byte, bool) {
	return func(i int, value []byte, ok bool) {
		v.meter.add(reads, 1, len(value))
		found(i, value, ok)
	}
}

func (v meteredView) Iterate(lower, upper []byte) (engine.Iterator, error) {
	it, err := v.View.Iterate(lower, upper)
	return meteredIterator{it, v.meter}, err
}

// meteredIterator counts every record that it reaches, because RocksDB reads a value even if only its key is used.
type meteredIterator struct {
	engine.Iterator
	meter *meter
}

func (it meteredIterator) First() bool            { return it.count(it.Iterator.First()) }
func (it meteredIterator) Last() bool             { return it.count(it.Iterator.Last()) }
func (it meteredIterator) Next() bool             { return it.count(it.Iterator.Next()) }
func (it meteredIterator) Prev() bool             { return it.count(it.Iterator.Prev()) }
func (it meteredIterator) SeekGE(key []byte) bool { return it.count(it.Iterator.SeekGE(key)) }
func (it meteredIterator) SeekLT(key []byte) bool { return it.count(it.Iterator.SeekLT(key)) }

func (it meteredIterator) count(valid bool) bool {
	if valid {
		it.meter.add(reads, 1, len(it.Value()))
	}
	return valid
}
