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

// cluster is a placement driver, stores, and a router with a Redis client. It runs until its test ends.
type cluster struct {
	t      *testing.T
	site   *Site
	driver *machine
	router *machine
	stores []*machine
	redis  *redistest.Conn
}

func startCluster(t *testing.T, site *Site, l layout) *cluster {
	c := &cluster{t: t, site: site}
	dir, err := os.MkdirTemp("/var/tmp", "miruvor-simulated-") // raft.log=disk refuses a tmpfs, which $TMPDIR may be
	c.must(err)
	driver := site.newMachine(filepath.Join(dir, "pd"))
	driver.etcd, driver.newDaemon = newEtcd(1), driver.newDriver
	c.driver = driver
	c.router = site.newMachine(filepath.Join(dir, "router"))
	c.router.newDaemon, l.redisAddr = c.router.newRouter, c.router.host+":3"
	for i := range l.stores {
		m := site.newMachine(filepath.Join(dir, fmt.Sprint("store-", i)))
		m.newDaemon = m.newStore
		c.stores = append(c.stores, m)
	}
	all := append([]*machine{driver, c.router}, c.stores...)
	t.Cleanup(func() {
		c.kill(all)
		os.RemoveAll(dir)
	})
	for _, m := range all {
		m.layout, m.driverAddrs = l, []string{driver.Addr()}
		c.must(m.Start(false))
	}
	c.awaitHealth()
	conn, err := site.Dial()(t.Context(), l.redisAddr)
	c.must(err)
	c.redis = redistest.Over(t, conn)
	return c
}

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
