package daemons

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/shard/engine"
	"github.com/miruvor/miruvor/shard/keys"
)

// cluster is placement drivers, stores and routers. It runs until its test ends.
type cluster struct {
	t      *testing.T
	site   *Site
	dir    string
	layout layout

	drivers, routers, stores []*machine
	// driver and router are the first of their kind, and redis is a client of that router.
	driver, router *machine
	redis          *redistest.Conn
}

func startCluster(t *testing.T, site *Site, l layout) *cluster {
	dir, err := os.MkdirTemp("/var/tmp", "miruvor-simulated-") // raft.log=disk refuses a tmpfs, which $TMPDIR may be
	c := &cluster{t: t, site: site, dir: dir, layout: l}
	c.must(err)
	t.Cleanup(func() {
		c.stop()
		os.RemoveAll(dir)
	})
	shared := newEtcd(max(1, l.drivers))
	for range shared.size {
		m := c.addMachine(&c.drivers, "pd")
		m.etcd, m.newDaemon = shared, m.newDriver
		c.must(m.Start(false))
	}
	for range max(1, l.routers) {
		c.addRouter()
	}
	for range l.stores {
		c.addStore()
	}
	c.driver, c.router = c.drivers[0], c.routers[0]
	c.awaitHealth()
	c.redis = c.dialRedis(c.router)
	return c
}

func (c *cluster) addRouter() *machine {
	m := c.addMachine(&c.routers, "router")
	m.newDaemon, m.layout.redisAddr, m.layout.httpAddr = m.newRouter, m.host+":3", m.host+":4"
	m.layout.etcdAddr = m.host + ":5"
	c.must(m.Start(false))
	return m
}

func (c *cluster) addStore() *machine {
	m := c.addMachine(&c.stores, "store")
	m.newDaemon = m.newStore
	c.must(m.Start(false))
	return m
}

func (c *cluster) addMachine(to *[]*machine, kind string) *machine {
	m := c.site.newMachine(filepath.Join(c.dir, fmt.Sprint(kind, "-", len(*to))))
	m.layout = c.layout
	if c.layout.zones > 0 {
		m.labels = map[string]string{"zone": fmt.Sprint("z", len(*to)%c.layout.zones)}
	}
	for _, driver := range c.drivers {
		m.driverAddrs = append(m.driverAddrs, driver.Addr())
	}
	*to = append(*to, m)
	return m
}

func (c *cluster) dialRedis(router *machine) *redistest.Conn {
	conn, err := c.site.Dial()(c.t.Context(), router.layout.redisAddr)
	c.must(err)
	return redistest.Over(c.t, conn)
}

func (c *cluster) machines() []*machine { return slices.Concat(c.drivers, c.routers, c.stores) }

func (c *cluster) stop() { c.kill(c.machines()) }

func (c *cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// await repeats a check up to 300 times, until it passes.
func (c *cluster) await(every time.Duration, check func() error) {
	c.t.Helper()
	err := check()
	for i := 0; err != nil && i < 300; i++ {
		if i == 30 {
			c.t.Log("still waiting:", err)
		}
		time.Sleep(every) // in virtual time
		err = check()
	}
	c.must(err)
}

func (c *cluster) awaitHealth() {
	c.t.Helper()
	c.await(time.Second, func() error { return c.miructl(c.t.Context(), "cluster health") })
}

func (c *cluster) miructl(ctx context.Context, command string, paths ...string) error {
	var out strings.Builder
	args := slices.Concat(strings.Fields(command), paths, []string{"--endpoints", c.router.Addr()})
	if err := c.site.Miructl(ctx, args, strings.NewReader(""), &out); err != nil {
		return fmt.Errorf("miructl %s: %w: %s", command, err, &out)
	}
	return nil
}

// begin runs miructl in the background, and returns a channel that holds its result once it has ended.
func (c *cluster) begin(command string, paths ...string) <-chan error {
	ended := make(chan error, 1)
	go func() {
		ended <- c.miructl(c.t.Context(), command, paths...)
		close(ended)
	}()
	c.t.Cleanup(func() {
		if err := <-ended; err != nil {
			c.t.Log(err)
		}
	})
	return ended
}

func (c *cluster) kill(machines []*machine) {
	for _, m := range machines {
		m.Kill()
	}
	for slices.ContainsFunc(machines, (*machine).Running) {
		time.Sleep(stopTimeout) // in virtual time
	}
}

func (c *cluster) losePower() { c.cutPower(c.stores) }

func (c *cluster) cutPower(all []*machine) {
	c.kill(all)
	for _, m := range all {
		c.must(errors.Join(m.Reboot(), m.Start(false)))
	}
}

// findRow fails unless the engine of a store has a row that matches.
func (c *cluster) findRow(what string, of keys.Prefix, matches func(key, value []byte) bool) error {
	found := false
	for _, m := range c.stores {
		c.must(m.withDatabase(func(d *database) error {
			return d.eachRow(of, func(_ engine.Space, key, value []byte) { found = found || matches(key, value) })
		}))
	}
	if !found {
		return errors.New("no store has " + what)
	}
	return nil
}
