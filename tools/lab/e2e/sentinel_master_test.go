package e2e

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
)

// multiplexer behaves like StackExchange.Redis. It keeps a connection to every address that Sentinel has ever
// named, reads the role only when it connects, and would spread its writes over all masters.
type multiplexer struct {
	cluster *sentinelCluster
	servers map[string]*knownServer
}

type knownServer struct {
	client   *redis.Client
	isMaster atomic.Bool
}

// follow adds the master that a Sentinel names, and returns its address.
func (m multiplexer) follow(sentinel string) string {
	t := m.cluster.t
	s := redis.NewSentinelClient(m.cluster.options(sentinel))
	defer s.Close()
	named, err := s.GetMasterAddrByName(t.Context(), "mymaster").Result()
	if err != nil {
		t.Fatal(err)
	}
	addr := net.JoinHostPort(named[0], named[1])
	if m.servers[addr] == nil {
		server, o := &knownServer{}, m.cluster.options(addr)
		o.PoolSize, o.MaxRetries = 1, -1
		o.OnConnect = func(ctx context.Context, conn *redis.Conn) error {
			info, err := conn.Info(ctx, "replication").Result()
			server.isMaster.Store(strings.Contains(info, "role:master"))
			return err
		}
		server.client = redis.NewClient(o)
		t.Cleanup(func() { _ = server.client.Close() })
		m.servers[addr] = server
	}
	return addr
}

// expectOnly waits until all routers serve, and the client would write to one address alone.
func (m multiplexer) expectOnly(master, after string) {
	t := m.cluster.t
	m.cluster.awaitSentinels(m.cluster.sentinels...)
	eventually(t, time.Minute, "one master after "+after, func() error {
		var masters []string
		for addr, s := range m.servers {
			if err := s.client.Ping(t.Context()).Err(); err != nil {
				return err
			}
			if s.isMaster.Load() {
				masters = append(masters, addr)
			}
		}
		if !slices.Equal(masters, []string{master}) {
			return fmt.Errorf("the client writes to %v, want %s", masters, master)
		}
		return nil
	})
}

func (c *sentinelCluster) signalRouter(index int, s syscall.Signal) {
	if err := c.routers[index].child.Signal(s); err != nil {
		c.t.Fatal(err)
	}
}

func TestEndToEndAClientThatRemembersFormerMastersHasOne(t *testing.T) {
	skipIfShort(t) // a pause of the machine would move the master
	c := startSentinelCluster(t, 1, 2)
	first := c.masterOf("mymaster", c.sentinels...)
	second := 1 - first
	m := multiplexer{c, map[string]*knownServer{}}
	m.expectOnly(m.follow(c.sentinels[first]), "the start")

	c.routers[first].kill()
	c.awaitSentinels(c.sentinels[second])
	master := m.follow(c.sentinels[second])
	c.routers[first].start()
	m.expectOnly(master, "a restart")
	for _, r := range c.routers {
		expectRedis(t, *c.options(r.redis), "info replication", "role:master") // for direct clients
	}

	// The client gives up a write that waits in the socket of a frozen master, and writes to the successor.
	frozen := m.servers[master].client
	c.signalRouter(second, syscall.SIGSTOP)
	c.awaitSentinels(c.sentinels[first])
	abandoned := make(chan error)
	go func() { abandoned <- frozen.Set(t.Context(), "k", "older", 0).Err() }()
	master = m.follow(c.sentinels[first])
	expectRedis(t, *c.options(master), "set k newer", "OK")
	c.signalRouter(second, syscall.SIGCONT)
	if <-abandoned == nil {
		t.Error("the replaced master has run a write after its thaw")
	}
	m.expectOnly(master, "a freeze")
	expectRedis(t, *c.options(master), "get k", "newer")
}
