package e2e

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"
)

// All stores crash during a load and lose their Raft logs. The shards must recover
// automatically into a new generation, with all acknowledged writes, and the load must
// complete.
func TestEndToEndAllStoresLoseTheirLogsAtOnce(t *testing.T) {
	t.Parallel()
	c := planCluster(t, 3, 8)
	c.pd.spec.Args = append(c.pd.spec.Args, "--wal-sync=always")
	c.begin()
	input := smallInput(t, 3_000)
	c.beginLoad(input).wait()

	for round := range 2 {
		before, err := c.putsDone()
		if err != nil {
			t.Fatal(err)
		}
		load := c.beginLoad(input)
		c.loaded(before + 500)
		killAll(c.stores...)
		for _, s := range c.stores {
			if err := os.RemoveAll(s.logDir); err != nil {
				t.Fatal(err)
			}
		}
		if round == 1 {
			c.pd.kill() // and its successor finds the outage
		}
		began := time.Now()
		for _, s := range c.stores {
			s.start()
		}
		if round == 1 {
			c.pd.start()
		}
		load.wait()
		c.verify(input)
		c.awaitHealthy()
		t.Logf("round %d: whole again after %v", round+1, time.Since(began).Round(100*time.Millisecond))
		for _, s := range c.shardList() {
			if want := uint32(round + 2); s.Generation != want {
				t.Errorf("shard %d is in generation %d, want %d", s.ID, s.Generation, want)
			}
		}
	}
	c.awaitCaughtUp()
}

// In the fast mode, all stores lose their logs and one stays down. Shards that others led recover
// without it. For the rest it may have acknowledged more than the others have, so they stay down
// and report why, until an operator accepts the loss.
func TestEndToEndShardsOfALostStoreWaitForAnOperator(t *testing.T) {
	t.Parallel()
	c := startFastCluster(t, 3, 8)
	input := smallInput(t, 1_000)
	c.beginLoad(input).wait()
	followed := console{c, t.TempDir()}
	followed.newFollower("@backup").start()
	followed.expect("backup ls @backup", 0, "complete")
	c.awaitCaughtUp() // so that the lost store had nothing of its own

	killAll(c.stores...)
	for _, s := range c.stores {
		if err := os.RemoveAll(s.logDir); err != nil {
			t.Fatal(err)
		}
	}
	began := time.Now()
	c.stores[0].start()
	c.stores[1].start()
	var down []shard
	eventually(t, 2*time.Minute, "every shard to be formed or refused", func() error {
		down = nil
		for _, s := range c.shardList() {
			switch {
			case s.Generation == 2 && s.LeaderStore != 0:
			case strings.Contains(s.Outage, "led last"), strings.Contains(s.Outage, "a later term"):
				down = append(down, s)
			default:
				return fmt.Errorf("shard %d: generation %d, leader %d, %q", s.ID, s.Generation, s.LeaderStore, s.Outage)
			}
		}
		return nil
	})
	t.Logf("%d of 8 shards were formed without store 3 after %v", 8-len(down), time.Since(began).Round(time.Second))
	for _, s := range down {
		id := fmt.Sprint(s.ID)
		if said := c.ctl("shard", "recover", id); !strings.Contains(said, "every acknowledged write that only store 3 had applied") {
			t.Errorf("shard recover %s says\n%s", id, said)
		}
		c.ctl("shard", "recover", id, "--commit", "--confirm", "lose writes of shard "+id)
	}
	eventually(t, time.Minute, "every shard to have a leader", func() error {
		s, err := c.status()
		if err == nil && s.ShardsWithLeader != s.ShardsTotal {
			err = fmt.Errorf("%d of %d", s.ShardsWithLeader, s.ShardsTotal)
		}
		return err
	})
	c.verify(input)
	if len(down) > 0 { // a continuous backup must not go on as if nothing was lost
		followed.expect("backup ls @backup", 0, "may have lost writes")
		followed.expect("cluster health", 6, "cannot restore some times")
	}

	// The returning store takes the state of the others.
	c.stores[2].start()
	eventually(t, time.Minute, "store 3 to be taken in", func() error {
		s, err := c.status()
		if err == nil && s.ShardsFullyReplicated != s.ShardsTotal {
			err = fmt.Errorf("%+v", s)
		}
		return err
	})
	c.verify(input)
}
