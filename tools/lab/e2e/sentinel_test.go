package e2e

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/miruvor/miruvor/internal/testutil/slowtest"
	"github.com/miruvor/miruvor/internal/testutil/tlstest"
)

// sentinelCluster has TLS, users, and routers with Sentinel, master and replica ports.
type sentinelCluster struct {
	console
	authority tlstest.Authority
	routers   []*process
	sentinels []string // in the order of routers
	masters   []string // likewise
	password  string   // of admin
}

func startSentinelCluster(t *testing.T, stores, routers int, routerFlags ...string) *sentinelCluster {
	c := &sentinelCluster{authority: tlstest.NewAuthority(t)}
	c.console, _ = planProtectedStores(t, c.authority, stores)
	c.router.spec.Args = append(c.router.spec.Args, routerFlags...)
	for i := range routers {
		addrs := freeAddrs(t, 3)
		r := c.router
		if i > 0 {
			r = newRouter(t, filepath.Join(t.TempDir(), "router"), c.pd.addr)
			r.spec.Args = append(r.spec.Args, c.router.spec.Args[len(r.spec.Args):]...) // TLS and routerFlags
		}
		r.spec.Args = append(r.spec.Args, "--sentinel-addr="+addrs[0], "--sentinel-replica-addr="+addrs[1]) // the last one counts
		r.spec.Args = append(r.spec.Args, "--sentinel-master-addr="+addrs[2])
		c.masters = append(c.masters, addrs[2])
		c.routers, c.sentinels = append(c.routers, r), append(c.sentinels, addrs[0])
	}
	c.begin()
	for _, r := range c.routers[1:] {
		r.start()
	}
	password, err := os.ReadFile(filepath.Join(c.dir, "admin"))
	if err != nil {
		t.Fatal(err)
	}
	c.password = strings.TrimSpace(string(password))
	c.awaitSentinels(c.sentinels...)
	return c
}

func (c *sentinelCluster) options(addr string) *redis.Options {
	encryption, err := c.authority.Anonymous().ClientConfig()
	if err != nil {
		c.t.Fatal(err)
	}
	return &redis.Options{Addr: addr, Username: "admin", Password: c.password, TLSConfig: encryption, ReadTimeout: time.Minute}
}

// awaitSentinels waits until each of the Sentinels knows exactly the others.
func (c *sentinelCluster) awaitSentinels(addrs ...string) {
	for _, addr := range addrs {
		eventually(c.t, time.Minute, "the routers to know each other", func() error {
			s := redis.NewSentinelClient(c.options(addr))
			defer s.Close()
			others, err := s.Sentinels(c.t.Context(), "mymaster").Result()
			if err == nil && len(others) != len(addrs)-1 {
				err = fmt.Errorf("%s knows %v", addr, others)
			}
			return err
		})
	}
}

// masterOf returns the index of the router that all the Sentinels name.
func (c *sentinelCluster) masterOf(name string, sentinels ...string) (index int) {
	eventually(c.t, time.Minute, "the Sentinels to agree", func() error {
		var named []string
		for _, addr := range sentinels {
			s := redis.NewSentinelClient(c.options(addr))
			master, err := s.GetMasterAddrByName(c.t.Context(), name).Result()
			_ = s.Close()
			if err != nil {
				return err
			}
			named = append(named, net.JoinHostPort(master[0], master[1]))
		}
		if len(slices.Compact(named)) > 1 {
			return fmt.Errorf("they name %v", named)
		}
		index = slices.IndexFunc(c.routers, func(r *process) bool { return r.redis == named[0] })
		index = max(index, slices.Index(c.masters, named[0])) // for admin's own namespace
		return nil
	})
	return index
}

// During the failovers the placement driver is down. One router hangs, the next is killed, and the third stops.
func TestEndToEndClientsFollowSentinelToAnotherRouter(t *testing.T) {
	slowtest.Skip(t)
	c := startSentinelCluster(t, 1, 4, fewConnections...)
	c.checkTenants()
	o := c.options("")
	client := redis.NewFailoverClient(&redis.FailoverOptions{
		MasterName: "mymaster", SentinelAddrs: slices.Clone(c.sentinels), TLSConfig: o.TLSConfig,
		Username: o.Username, Password: o.Password, SentinelUsername: o.Username, SentinelPassword: o.Password,
		DialTimeout: time.Second, ReadTimeout: time.Second, MaxRetries: -1,
	})
	defer client.Close()
	var acknowledged int64
	write := func() error {
		n, err := client.Incr(t.Context(), "counter").Result()
		if err == nil && n <= acknowledged {
			t.Fatalf("the counter went from %d to %d", acknowledged, n)
		}
		acknowledged = max(acknowledged, n)
		return err
	}
	eventually(t, time.Minute, "the first write", write)
	c.pd.kill()

	running := slices.Clone(c.sentinels)
	for _, signal := range []syscall.Signal{syscall.SIGSTOP, syscall.SIGKILL, syscall.SIGTERM} {
		lost := c.masterOf("mymaster", running...)
		running = slices.DeleteFunc(running, func(addr string) bool { return addr == c.sentinels[lost] })
		s := redis.NewSentinelClient(c.options(running[0]))
		events := s.Subscribe(t.Context(), "+switch-master")
		if _, err := events.Receive(t.Context()); err != nil {
			t.Fatal(err)
		}

		begin := time.Now()
		if err := c.routers[lost].child.Signal(signal); err != nil {
			t.Fatal(err)
		}
		event, err := events.ReceiveTimeout(t.Context(), time.Minute)
		for err == nil && !strings.Contains(fmt.Sprint(event), ": mymaster ") { // the namespaces have masters too
			event, err = events.ReceiveTimeout(t.Context(), time.Minute)
		}
		announced := time.Since(begin)
		eventually(t, time.Minute, "a write through the next router", write)
		t.Logf("%v: +switch-master after %v, the next write after %v", signal, announced.Round(time.Millisecond), time.Since(begin).Round(time.Millisecond))

		c.awaitSentinels(running...)
		_, from, _ := net.SplitHostPort(c.masters[lost])
		_, to, _ := net.SplitHostPort(c.masters[c.masterOf("mymaster", running...)])
		if want := fmt.Sprintf("Message<+switch-master: mymaster 127.0.0.1 %s 127.0.0.1 %s>", from, to); fmt.Sprint(event) != want {
			t.Errorf("got %v and %v, want %s", event, err, want)
		}
		_, _ = events.Close(), s.Close()
		c.routers[lost].kill()
	}
}
