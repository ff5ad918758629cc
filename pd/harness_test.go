package pd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/miruvor/miruvor/internal/process/telemetry"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/meta/etcd/etcdtest"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// member is the etcd of the tests that do not run one of their own.
var member *etcdtest.Member

func TestMain(m *testing.M) { etcdtest.Main(m, &member) }

// process is a placement driver that runs as if in a process of its own.
type process struct {
	*Server
	cancel context.CancelFunc
	ended  chan error
	// kill ends it without a chance to say goodbye to etcd, which is inside.
	kill func()
}

// longLease lets a leader keep leading while the machine stalls. It still ends within the patience of waittest,
// because a driver that stalls while it stops may fail to revoke its lease.
const longLease = 20 * time.Second

// patient is the timing of tests in which no store or shard has to time out.
var patient = cluster.Timing{Disconnected: time.Hour, Leaderless: time.Hour, Gone: time.Hour, Grace: time.Hour, AbandonAfter: time.Hour}

// clientOptions never give up an attempt that is merely slow. Its repetition could get another answer.
var clientOptions = client.Options{CallTimeout: time.Minute, MaxBackoff: 100 * time.Millisecond}

// startOn runs a driver on an etcd client of its own, or, without one, on the
// etcd that its configuration names.
func startOn(t *testing.T, etcd *clientv3.Client, c Config) *process {
	t.Helper()
	c.MetricsAddr = "127.0.0.1:0"
	if c.Addr == "" {
		c.Addr = "127.0.0.1:0"
	}
	if !isMortal(etcd) { // others must wait for the lease of a driver that dies
		c.LeaseTTL = cmp.Or(c.LeaseTTL, longLease)
	}
	c.timing = cmp.Or(c.timing, patient)
	c.timing.Unresponsive = time.Hour // or a stall of this process would make every store count as flapping
	c.reviewTimeout = time.Minute
	s, err := New(withLog(t, c))
	if err != nil {
		t.Fatal(err)
	}
	s.etcd = etcd
	return run(t, s)
}

// startEmbedded runs a driver with an etcd inside.
func startEmbedded(t *testing.T, c Config) *process {
	t.Helper()
	s, err := New(withLog(t, c))
	if err != nil {
		t.Fatal(err)
	}
	p := run(t, s)
	p.kill = func() {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		s.member.Load().Close(ctx)
		p.stop(t)
	}
	return p
}

// withLog shows the logs of drivers if asked to.
func withLog(t *testing.T, c Config) Config {
	if os.Getenv("PD_TEST_LOG") == "" {
		return c
	}
	log, err := telemetry.NewLogger(os.Stderr, "info", "text")
	if err != nil {
		t.Fatal(err)
	}
	c.Log = log
	return c
}

func run(t *testing.T, s *Server) *process {
	ctx, cancel := context.WithCancel(context.Background())
	p := &process{Server: s, cancel: cancel, ended: make(chan error, 1)}
	go func() { p.ended <- s.Run(ctx) }()
	t.Cleanup(func() { p.stop(t) })
	return p
}

// stop stops the driver as SIGTERM does, and holds it to its 5 s. They are counted
// in steps: while the machine stalls none passes. It may be called again.
func (p *process) stop(t *testing.T) {
	t.Helper()
	const step = 10 * time.Millisecond
	p.cancel()
	for steps := range 1000 {
		select {
		case err := <-p.ended:
			if err != nil {
				t.Logf("%s ended: %v", p.config.Name, err)
			}
			p.ended <- nil
			if took := time.Duration(steps) * step; took > 5*time.Second {
				t.Errorf("%s took %v to stop", p.config.Name, took)
			}
			return
		case <-time.After(step):
		}
	}
	t.Errorf("%s does not stop", p.config.Name)
}

// open returns a client of the given endpoints.
func open(t *testing.T, endpoints ...string) *client.Client {
	t.Helper()
	c, err := client.Open(endpoints, clientOptions)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// stub speaks with one driver alone, without following hints.
func stub(t *testing.T, addr string) pdpb.PDClient {
	t.Helper()
	conn, err := grpc.NewClient(addr, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return pdpb.NewPDClient(conn)
}

// waitReady waits until the driver itself says that it is of use. What others
// say of it may be about its former life.
func waitReady(t *testing.T, p *process) {
	t.Helper()
	waittest.UntilNil(t, p.config.Name+" is ready", func() error {
		if code, text := get(t, "http://"+p.MetricsAddr()+"/readyz"); code != http.StatusOK {
			return errors.New(text)
		}
		return nil
	})
}

// waitRunning waits until all shards run with a leader and all replicas.
func waitRunning(t *testing.T, c *client.Client, shards uint32) (status *pdpb.ClusterStatusResponse) {
	t.Helper()
	waittest.UntilNil(t, "the cluster runs", func() (err error) {
		if status, err = c.ClusterStatus(t.Context()); err != nil {
			return err
		}
		if status.Phase != "running" || status.ShardsTotal != shards || status.ShardsFullyReplicated != shards {
			return fmt.Errorf("status is %v", status)
		}
		return nil
	})
	return status
}

// mortal is an etcd that stops answering a driver at its n-th transaction,
// before or after the transaction takes effect. With once it loses that one
// answer only.
type mortal struct {
	clientv3.KV
	clientv3.Lease
	takesEffect bool
	once        bool
	dead        chan struct{} // closed at death

	mu   sync.Mutex
	left int
}

var errDead = errors.New("this process is dead")

func isMortal(etcd *clientv3.Client) bool {
	if etcd == nil {
		return false
	}
	m, ok := etcd.Lease.(*mortal)
	return ok && !m.once
}

// doom makes a client of etcd mortal.
func doom(etcd *clientv3.Client, n int, takesEffect bool) *mortal {
	m := &mortal{KV: etcd.KV, Lease: etcd.Lease, left: n, takesEffect: takesEffect, dead: make(chan struct{})}
	etcd.KV, etcd.Lease = m, m
	return m
}

func (m *mortal) Get(ctx context.Context, key string, opts ...clientv3.OpOption) (*clientv3.GetResponse, error) {
	if m.isDead() {
		return nil, errDead
	}
	return m.KV.Get(ctx, key, opts...)
}

func (m *mortal) Revoke(ctx context.Context, id clientv3.LeaseID) (*clientv3.LeaseRevokeResponse, error) {
	if m.isDead() {
		return nil, errDead
	}
	return m.Lease.Revoke(ctx, id)
}

func (m *mortal) isDead() bool {
	select {
	case <-m.dead:
		return true
	default:
		return false
	}
}

// kill makes it die now, if it is not dead yet.
func (m *mortal) kill() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.left = 0
	if !m.isDead() {
		close(m.dead)
	}
}

func (m *mortal) Txn(ctx context.Context) clientv3.Txn { return &mortalTxn{m.KV.Txn(ctx), m} }

type mortalTxn struct {
	clientv3.Txn
	*mortal
}

func (x *mortalTxn) If(c ...clientv3.Cmp) clientv3.Txn  { x.Txn = x.Txn.If(c...); return x }
func (x *mortalTxn) Then(o ...clientv3.Op) clientv3.Txn { x.Txn = x.Txn.Then(o...); return x }
func (x *mortalTxn) Else(o ...clientv3.Op) clientv3.Txn { x.Txn = x.Txn.Else(o...); return x }

func (x *mortalTxn) Commit() (*clientv3.TxnResponse, error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.left--
	if x.left > 0 || (x.left < 0 && x.once) {
		return x.Txn.Commit()
	}
	if x.left < 0 {
		return nil, errDead
	}
	if !x.once {
		defer close(x.dead)
	}
	if x.takesEffect {
		if _, err := x.Txn.Commit(); err != nil {
			return nil, err
		}
	}
	return nil, errDead
}
