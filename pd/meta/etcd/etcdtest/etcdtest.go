// Package etcdtest gives tests a real etcd. The tests of one binary usually share an etcd server, and each test gets
// its own key prefix. A test can also start a server of its own. Only tests import this package.
package etcdtest

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/namespace"

	"github.com/miruvor/miruvor/internal/net/listen"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/pd/meta/etcd"
)

// Member is a running etcd.
type Member struct {
	server *etcd.Server
	dir    string
	addr   string
}

// Main is the body of TestMain. It starts an etcd member, stores it in *m for the tests, runs the tests, and stops
// the member.
func Main(tests *testing.M, m **Member) {
	started, err := start()
	if err != nil {
		fmt.Fprintln(os.Stderr, "etcdtest:", err)
		os.Exit(1)
	}
	*m = started
	code := tests.Run()
	started.stop()
	os.Exit(code)
}

// Endpoint starts an etcd for this test alone, and returns its address. Use it if the code under test creates its own
// etcd client. Such code cannot be confined to a key prefix in the etcd that other tests share.
func Endpoint(t testing.TB) string {
	t.Helper()
	m, err := start()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(m.stop)
	return m.addr
}

func start() (*Member, error) {
	dir, err := os.MkdirTemp("", "miruvor-etcd-")
	if err != nil {
		return nil, err
	}
	addrs, err := freeAddrs(2)
	if err != nil {
		return nil, err
	}
	s, err := etcd.Start(context.Background(), etcd.Config{Name: "test", Dir: dir, ClientAddr: addrs[0], PeerAddr: addrs[1]})
	if err != nil {
		return nil, err
	}
	m := &Member{server: s, dir: dir, addr: addrs[0]}
	if err := m.awaitServing(); err != nil {
		m.stop()
		return nil, fmt.Errorf("etcd does not serve: %w", err)
	}
	return m, nil
}

// awaitServing waits until the member answers a request. Waiting for Ready is not enough, because etcd is then still
// setting up its listeners. That setup reads os.Stderr, and would race with testing.M.Run, which replaces os.Stderr.
func (m *Member) awaitServing() error {
	c, err := etcd.Dial([]string{m.addr}, tlsconfig.Files{}, nil)
	if err != nil {
		return err
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	_, err = c.Get(ctx, "any")
	return err
}

func (m *Member) stop() {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	_ = m.server.Close(ctx)
	_ = os.RemoveAll(m.dir)
}

// Client connects to the member. All clients of one test see the same keys, and no keys of other tests.
func (m *Member) Client(t testing.TB) *clientv3.Client {
	t.Helper()
	c, err := etcd.Dial([]string{m.addr}, tlsconfig.Files{}, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	part := filepath.Dir(t.TempDir()) // unique for each run of a test
	c.KV = namespace.NewKV(c.KV, part)
	c.Watcher = namespace.NewWatcher(c.Watcher, part)
	c.Lease = namespace.NewLease(c.Lease, part)
	return c
}

// FreeAddrs returns currently unused loopback addresses.
func FreeAddrs(t testing.TB, n int) []string {
	t.Helper()
	addrs, err := freeAddrs(n)
	if err != nil {
		t.Fatal(err)
	}
	return addrs
}

func freeAddrs(n int) (addrs []string, err error) {
	ports, err := listen.FreePorts(n)
	for _, port := range ports {
		addrs = append(addrs, fmt.Sprintf("127.0.0.1:%d", port))
	}
	return addrs, err
}
