package e2e

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

// A cluster is started on snapshots. Its operator then mounts the original volumes again, which have
// the only copies of the later writes.
func TestEndToEndOriginalVolumesOutliveAClusterOnSnapshots(t *testing.T) {
	t.Parallel()
	skipIfShort(t)
	for name, stop := range map[string]func(*cluster){
		"power failure": func(c *cluster) { c.losePower(c.all()...) },
		"graceful stops": func(c *cluster) {
			for _, p := range slices.Backward(c.all()) {
				p.stop()
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			const keys = 100
			c := startCluster(t, 3, 1, fewReplicas)
			c.ctl("kv", "put", "early", "write")
			volumes := append([]*process{c.pd}, c.stores...)
			saveVolumes("snapshot", volumes...)
			c.loadNumbered(keys)
			c.awaitCaughtUp()
			stop(c)
			saveVolumes("original", c.stores...)
			mountVolumes("snapshot", volumes...)
			for _, p := range c.all() {
				p.start()
			}
			c.awaitHealthy()

			for i, s := range c.stores {
				s.stop()
				mountVolumes("original", s)
				expectText(t, s.refuses(time.Minute), "old copy")
				if id := fmt.Sprint(i + 1); i > 0 {
					expectText(t, s.refuses(time.Minute), "needs an administrator's approval")
					c.healthNames("`miructl store replace " + id + "`")
					c.ctl("store", "replace", id)
				}
				s.startSuccessor()
				c.awaitVoterOn(uint64(i + 4))
				c.healthNames(fmt.Sprintf("store %d keeps set-aside.1", i+4))
				if logs, _ := filepath.Glob(filepath.Join(s.dataDir, "set-aside.1/raft/*/*/*.segment")); len(logs) == 0 {
					t.Errorf("the Raft log of %s was not kept", s.spec.Name)
				}
			}

			backup := filepath.Join(t.TempDir(), "backup")
			c.ctl("kept", "backup", "4", "set-aside.1", backup)
			for i, s := range c.stores {
				c.ctl("kept", "discard", fmt.Sprint(i+4), "set-aside.1", "--yes")
				awaitNoFile(t, filepath.Join(s.dataDir, "set-aside*"))
			}
			c.awaitHealthy()
			c.ctl("kv", "del", "early")
			c.ctl("backup", "restore", backup, "--allow-incomplete")
			c.expectNumbered(keys)
		})
	}
}

func TestEndToEndTheSameOldCopyHealsTwice(t *testing.T) {
	t.Parallel()
	skipIfShort(t)
	const keys = 100
	c := startCluster(t, 3, 2, fewReplicas)
	victim := c.stores[2]
	c.ctl("kv", "put", "early", "write")
	victim.stop()
	saveVolumes("old", victim)
	victim.start()
	c.awaitHealthy()
	c.loadNumbered(keys)
	for range 2 {
		victim.stop()
		mountVolumes("old", victim)
		c.awaitReplacement(victim)
	}
	c.stores[0].kill()
	c.expectNumbered(keys)
}

// A store that has lost its write-ahead log has forgotten its last boot, and looks like an old copy.
func TestEndToEndAStoreThatForgetsABootIsNotKept(t *testing.T) {
	t.Parallel()
	skipIfShort(t)
	c := startCluster(t, 3, 1, fewReplicas)
	victim := c.stores[2]
	victim.kill()
	victim.start()
	eventually(t, time.Minute, "the restart", victim.ready)
	c.awaitHealthy()
	victim.kill()
	logs, _ := filepath.Glob(filepath.Join(victim.dataDir, "db", "*.log"))
	if err := os.Truncate(slices.Max(logs), 0); err != nil {
		t.Fatal(err)
	}
	expectText(t, victim.refuses(time.Minute), "old copy")
	c.awaitReplacement(victim)
}

func TestEndToEndAShardRecoversDuringAReplacement(t *testing.T) {
	t.Parallel()
	skipIfShort(t)
	for name, victims := range map[string]func(*cluster) []*process{
		"all lose power":           func(c *cluster) []*process { return c.stores },
		"the follower loses power": func(c *cluster) []*process { return []*process{c.stores[2-c.shardList()[0].LeaderStore]} },
	} {
		t.Run(name, func(t *testing.T) {
			const keys = 100
			c := startCluster(t, 3, 1, fewReplicas, "--snapshot-bytes-per-second=1048576")
			c.loadRandomMiB(12)
			c.stores[2].makeUnusable()
			c.stores[2].startSuccessor()
			c.loadNumbered(keys)
			eventually(t, time.Minute, "the rebuild to begin", func() error { return lacksText(c.ctl("shard", "ls", "-o", "json"), "learner") })

			failed := victims(c)
			c.losePower(failed...)
			for _, p := range failed {
				p.start()
			}
			c.expectNumbered(keys)
			c.awaitHealthy()
			if sh := c.shardList()[0]; sh.Generation != 2 {
				t.Errorf("the shard is in generation %d, want one recovery", sh.Generation)
			}
			awaitNoFile(t, filepath.Join(c.stores[2].dataDir, "set-aside*"))
		})
	}
}

// The store that led last is away during a forced recovery, and returns damaged.
func TestEndToEndAForcedRecoveryDeletesNoDirectory(t *testing.T) {
	t.Parallel()
	skipIfShort(t)
	c := startFastCluster(t, 3, 1, fewReplicas)
	c.loadNumbered(100)
	leader := c.stores[c.shardList()[0].LeaderStore-1]
	c.losePower(c.stores...)
	leader.makeUnusable()
	for _, s := range c.stores {
		if s != leader {
			s.start()
		}
	}
	c.healthNames("led last")
	c.ctl("shard", "recover", "1", "--commit", "--confirm=lose writes of shard 1")
	leader.startSuccessor()
	c.awaitVoterOn(4)
	c.healthNames("that shard 1 may have lost")
	if _, err := os.Stat(filepath.Join(leader.dataDir, "set-aside.1", "db")); err != nil {
		t.Error(err)
	}
}

func TestEndToEndAReplacedStoreMakesRoomForItsRebuild(t *testing.T) {
	t.Parallel()
	skipIfShort(t)
	c := planCluster(t, 3, 1, fewReplicas)
	victim := c.stores[2]
	victim.dataDir = smallDisk(t, 600<<20)
	victim.replaceFlag("--data-dir", victim.dataDir)
	c.begin()
	c.loadRandomMiB(100)
	c.loadNumbered(100)
	c.awaitCaughtUp()
	victim.makeUnusable()
	occupyDisk(t, victim.dataDir, 170<<20)
	c.awaitReplacement(victim)
	victim.awaitLogged("the rebuild needs their disk space")
}

func (p *process) makeUnusable() {
	p.t.Helper()
	p.kill()
	if err := os.Remove(filepath.Join(p.dataDir, "db", "CURRENT")); err != nil {
		p.t.Fatal(err)
	}
}

// losePower kills processes and takes their Raft logs.
func (c *cluster) losePower(processes ...*process) {
	c.t.Helper()
	killAll(processes...)
	for _, p := range processes {
		if err := os.RemoveAll(p.logDir); err != nil {
			c.t.Fatal(err)
		}
	}
}

// saveVolumes copies data directories at one moment.
func saveVolumes(name string, processes ...*process) {
	for _, p := range processes {
		_ = p.child.Signal(syscall.SIGSTOP) // it may have ended
		defer p.child.Signal(syscall.SIGCONT)
	}
	for _, p := range processes {
		if err := os.CopyFS(p.dataDir+"-"+name, os.DirFS(p.dataDir)); err != nil {
			p.t.Fatal(err)
		}
	}
}

// mountVolumes gives stopped processes the directories that saveVolumes has copied.
func mountVolumes(name string, processes ...*process) {
	for _, p := range processes {
		if err := errors.Join(os.RemoveAll(p.dataDir), os.RemoveAll(p.logDir), os.CopyFS(p.dataDir, os.DirFS(p.dataDir+"-"+name))); err != nil {
			p.t.Fatal(err)
		}
	}
}

// awaitVoterOn waits until the first shard has three replicas, of which one votes on the store.
func (c *cluster) awaitVoterOn(store uint64) {
	c.t.Helper()
	eventually(c.t, time.Minute, "the rebuild", func() error {
		replicas := c.shardList()[0].Replicas
		if len(replicas) != 3 || !slices.ContainsFunc(replicas, func(r replica) bool { return r.Store == store && r.Role == "voter" }) {
			return fmt.Errorf("%+v", replicas)
		}
		return nil
	})
}

func (c *cluster) loadRandomMiB(size int) {
	c.t.Helper()
	var records strings.Builder
	for i := 0; records.Len() < size<<20; i++ {
		fmt.Fprintf(&records, "random%06d\t", i)
		for range 600 {
			records.WriteString(rand.Text())
		}
		records.WriteByte('\n')
	}
	if got := miructl(c.t, records.String(), c.router.addr, "kv", "load", "-"); got.code != 0 {
		c.t.Fatal(got.err)
	}
}
