package e2e

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/router/client"
)

// All processes are killed during a load and restart, the placement driver last. No data is
// lost and the load completes.
func TestEndToEndEveryProcessDiesAndThePlacementDriverComesBackLast(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := startCluster(t, 3, 16)
	input := smallInput(t, 5_000)
	c.beginLoad(input).wait()

	for round := range 3 {
		before, err := c.putsDone()
		if err != nil {
			t.Fatal(err)
		}
		load := c.beginLoad(input)
		c.loaded(before + 500)
		killAll(c.all()...)
		others := append([]*process{c.router}, c.stores...)
		rand.Shuffle(len(others), func(i, j int) { others[i], others[j] = others[j], others[i] })
		var order []string
		for _, p := range others {
			p.start()
			order = append(order, p.spec.Name)
		}
		t.Logf("round %d: %s, placement driver", round+1, strings.Join(order, ", "))
		c.storesServe()
		c.pd.start()
		load.wait()
		c.verify(input)
		c.awaitHealthy()
	}
}

// The same with logs on disk and lease reads. Unchanged replica IDs show that every replica
// kept its log.
func TestEndToEndEveryProcessDiesWithItsLogOnADisk(t *testing.T) {
	t.Parallel()
	c := planCluster(t, 3, 4)
	c.pd.spec.Args = append(c.pd.spec.Args, "--raft-log=disk", "--reads-lease")
	for _, s := range c.stores {
		s.logBesideData()
	}
	c.begin()
	expectText(t, c.ctl("cluster", "status"), "raft.log=disk", "reads.lease=on")
	input := smallInput(t, 1_000)
	c.beginLoad(input).wait()
	c.verify(input)
	names := func() string { return fmt.Sprint(c.peersOf(1), c.peersOf(2), c.peersOf(3)) }
	before := names()
	leased := 0.0
	for _, s := range c.stores {
		leased += s.metric(t, "miruvor_store_leased_reads_total", "")
		if files, err := os.ReadDir(s.logDir); err != nil || len(files) == 0 {
			t.Errorf("%s has no log in %s: %v", s.spec.Name, s.logDir, err)
		}
	}
	if leased == 0 {
		t.Error("no read was served under a lease")
	}

	load := c.beginLoad(input)
	c.loaded(input.lines + 200)
	killAll(c.all()...)
	for _, p := range c.all() {
		p.start()
	}
	load.wait()
	c.awaitHealthy()
	c.verify(input)
	if after := names(); after != before {
		t.Errorf("replicas were called\n%s and are called\n%s", before, after)
	}
}

// storesServe waits until all stores serve, with or without a placement driver.
func (c *cluster) storesServe() {
	c.t.Helper()
	for _, s := range c.stores {
		eventuallyReady(c.t, 30*time.Second, s.spec.Name+" to be ready", s.ready)
	}
}

func (p *process) ready() error {
	page, err := get("http://" + p.metrics + "/readyz")
	if err == nil && page.code != 200 {
		err = fmt.Errorf("%d %s", page.code, page.body)
	}
	return err
}

// Each store in turn loses its Raft log, as in a machine crash, and rejoins with new replica
// IDs. No data is lost.
func TestEndToEndEachStoreInTurnLosesItsLog(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := startCluster(t, 3, 16)
	input := smallInput(t, 5_000)
	c.beginLoad(input).wait()

	for i, s := range c.stores {
		id := uint64(i + 1)
		before, others := c.peersOf(id), c.peersOf(id%3+1)
		s.kill()
		if err := os.RemoveAll(s.logDir); err != nil {
			t.Fatal(err)
		}
		load := c.beginLoad(input)
		s.start()
		load.wait()
		// The old replica IDs are listed until the store reports.
		eventually(t, time.Minute, s.spec.Name+" to rejoin with new replica IDs", func() error { return c.hasNewReplicaIDs(id, before) })
		c.awaitHealthy()

		after := c.peersOf(id)
		for shard, name := range after {
			if name == before[shard] {
				t.Errorf("shard %d on store %d is still called %s, though it lost its log", shard, id, name)
			}
		}
		if len(after) != 16 || fmt.Sprint(c.peersOf(id%3+1)) != fmt.Sprint(others) {
			t.Errorf("store %d has %d replicas; another store's were %v", id, len(after), others)
		}
		shown := c.ctl("shard", "get", "1")
		if !strings.Contains(shown, after[1]) || strings.Contains(shown, before[1]) {
			t.Errorf("shard get shows, with %s for %s:\n%s", after[1], before[1], shown)
		}
		c.verify(input)
	}
	c.awaitCaughtUp()
}

// hasNewReplicaIDs returns an error if a replica of the store is missing or has its old ID.
func (c *cluster) hasNewReplicaIDs(store uint64, before map[uint64]string) error {
	now := c.peersOf(store)
	for shard, name := range before {
		if now[shard] == name || now[shard] == "" {
			return fmt.Errorf("shard %d on store %d is called %q, and was %q", shard, store, now[shard], name)
		}
	}
	return nil
}

// Reads and writes continue without a placement driver, even while a store restarts.
func TestEndToEndReadsAndWritesGoOnWithoutAPlacementDriver(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, 16)
	input := smallInput(t, 3_000)

	c.pd.kill()
	c.beginLoad(input).wait()
	c.stores[1].kill()
	c.verify(input)
	c.beginLoad(input).wait()
	c.stores[1].start()
	eventuallyReady(t, 30*time.Second, "the store to be ready", c.stores[1].ready)
	// Without a placement driver, both peers must know of the restart before the store's replicas
	// vote, because the old process might still run (R1).
	eventuallyReady(t, 30*time.Second, "the others to know the store", func() error {
		if c.stores[1].metric(t, "miruvor_transport_connected_stores", "") < 2 {
			return errors.New("it is not connected to both")
		}
		return nil
	})
	c.stores[0].kill() // without the returned one there is no majority now
	c.verify(input)
	c.beginLoad(input).wait()
	c.stores[0].start()

	c.pd.start()
	c.awaitHealthy()
	c.verify(input)
}

// Calls in flight at a killed router end as unknown. The router is stateless, so after a
// restart it serves at once, existing clients included.
func TestEndToEndARouterDiesAndServesAgain(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, 16)
	input := smallInput(t, 3_000)
	kv := c.open()
	defer kv.Close()
	ctx := context.Background()
	if _, err := kv.Put(ctx, []byte("before"), []byte("1")); err != nil {
		t.Fatal(err)
	}
	load := c.beginLoad(input)
	c.loaded(500)
	c.router.kill()
	short, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
	defer cancel()
	if _, err := kv.Put(short, []byte("meanwhile"), []byte("1")); !errors.Is(err, client.ErrRefused) && !errors.Is(err, client.ErrUnknown) {
		t.Errorf("without a router a put is answered with %v", err)
	}
	c.router.start()
	begin := time.Now()
	eventually(t, 10*time.Second, "the open client to be served", func() error {
		record, found, err := kv.Get(ctx, []byte("before"))
		if err == nil && (!found || string(record.Value) != "1") {
			t.Fatalf("safety violation: found %v, %q", found, record.Value)
		}
		return err
	})
	t.Logf("the open client is served %v after the router's start", time.Since(begin).Round(time.Millisecond))
	load.wait()
	c.verify(input)
}
