package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// scenario skips a slow test unless make scenarios runs it.
func scenario(t *testing.T) {
	t.Helper()
	if os.Getenv("E2E_SCENARIOS") == "" {
		t.Skip("takes long: make scenarios")
	}
}

const (
	flaps    = 4
	flapTime = 3 * time.Second
)

// A store crashes and restarts every few seconds. That must be no worse than its absence: no
// replica moves, and it soon leads no shard.
func TestEndToEndScenarioAStoreFlaps(t *testing.T) {
	scenario(t)
	c := startCluster(t, 3, 16)
	flapping := c.stores[2]
	stop := c.startWriters()
	for round := range flaps {
		flapping.kill()
		<-time.After(flapTime)
		flapping.start()
		<-time.After(flapTime)
		t.Logf("flap %d: store 3 leads %d of 16 shards", round+1, c.storeList()[2].Leaders)
	}
	steady := c.storeList()[2]
	with := stop()
	flapping.kill()
	without := c.writeFor(flaps * flapTime / 2)

	t.Logf("it flapped: %.0f writes/s, p99 %v, longest %v; it is gone: %.0f writes/s, p99 %v, longest %v", perSecond(with, 2*flaps*flapTime),
		quantile(with, 0.99), quantile(with, 1), perSecond(without, flaps*flapTime/2), quantile(without, 0.99), quantile(without, 1))
	if longest := quantile(with, 1); longest > 2*maxStall { // it begins with the death of a leader
		t.Errorf("a write took %v", longest)
	}
	if steady.Leaders > 0 {
		t.Errorf("the store that flaps was given %d shards to lead", steady.Leaders)
	}
	for _, op := range c.history() {
		if strings.Contains(strings.Join(op.Steps, ","), "add learner") {
			t.Errorf("a replica was moved: %+v", op)
		}
	}
}

func perSecond(writes []time.Duration, span time.Duration) float64 {
	return float64(len(writes)) / span.Seconds()
}

// Every disk write of one store takes 100 ms. Its leaderships move, its replicas stay, and
// write latency recovers.
func TestEndToEndScenarioAStoreIsSlow(t *testing.T) {
	scenario(t)
	c := planCluster(t, 3, 16)
	slow := c.stores[2]
	slowDown := slowDisk(t, slow)
	c.begin()
	eventually(t, time.Minute, "store 3 to lead its share", func() error {
		if s := c.storeList()[2]; s.Leaders < 5 {
			return fmt.Errorf("it leads %d", s.Leaders)
		}
		return nil
	})
	quiet := c.writeFor(3 * time.Second)
	stop := c.startWriters()
	slowDown()
	began := time.Now()
	eventually(t, time.Minute, "the slow store to lead nothing", func() error {
		if s := c.storeList()[2]; s.Leaders > 0 {
			return fmt.Errorf("it leads %d", s.Leaders)
		}
		return nil
	})
	freed := time.Since(began)
	slowed := stop()
	after := c.writeFor(3 * time.Second)
	t.Logf("nothing led there %v after its disk became slow", freed.Round(100*time.Millisecond))
	t.Logf("writes before: p50 %v, p99 %v; until then: p50 %v, p99 %v; since: p50 %v, p99 %v", quantile(quiet, 0.5), quantile(quiet, 0.99),
		quantile(slowed, 0.5), quantile(slowed, 0.99), quantile(after, 0.5), quantile(after, 0.99))
	if p99, limit := quantile(after, 0.99), 5*quantile(quiet, 0.99); p99 > limit {
		t.Errorf("p99 is %v, and was %v before the store was slow", p99, quantile(quiet, 0.99))
	}
	if s := c.storeList()[2]; s.Leaders > 0 {
		t.Errorf("it leads %d shards again", s.Leaders)
	}
	for _, op := range c.history() {
		if strings.Contains(strings.Join(op.Steps, ","), "add learner") {
			t.Errorf("a replica was moved: %+v", op)
		}
	}
}

type operation struct {
	By    string
	Why   string
	Steps []string
}

// history lists the finished operations.
func (c *cluster) history() []operation {
	c.t.Helper()
	var list []operation
	if err := c.queryJSON(&list, "op", "history"); err != nil {
		c.t.Fatal(err)
	}
	return list
}

// slowDisk preloads a library that delays RocksDB's writes once slowDown is called. The Raft
// log in memory is not affected.
func slowDisk(t *testing.T, s *process) (slowDown func()) {
	t.Helper()
	dir := t.TempDir()
	library, trigger := filepath.Join(dir, "slowdisk.so"), filepath.Join(dir, "slow")
	if out, err := exec.Command("g++", "-shared", "-fPIC", "-O2", "-o", library, "testdata/slowdisk.cc", "-ldl").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	s.spec.Args = append([]string{"LD_PRELOAD=" + library, "SLOWDISK_TRIGGER=" + trigger, s.spec.Path}, s.spec.Args...)
	s.spec.Path = "/usr/bin/env"
	return func() {
		if err := os.WriteFile(trigger, nil, 0o600); err != nil {
			t.Error(err)
		}
	}
}
