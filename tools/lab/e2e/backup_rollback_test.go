package e2e

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
)

// All machines return to their snapshots, and the cluster then passes the positions that its readers have reached.
// Snapshots of stopped machines have the Raft logs, so no shard is recovered, and even the generations repeat.
func TestEndToEndReadersNoticeAReturnToSnapshots(t *testing.T) {
	t.Parallel()
	t.Run("of running machines", func(t *testing.T) { checkReturnToSnapshots(t, false) })
	t.Run("of stopped machines", func(t *testing.T) { checkReturnToSnapshots(t, true) })
}

func checkReturnToSnapshots(t *testing.T, stopped bool) {
	dir := t.TempDir()
	onDisk := planCluster(t, 1, 1, fewReplicas)
	onDisk.pd.spec.Args = append(onDisk.pd.spec.Args, "--raft-log=disk")
	onDisk.stores[0].logBesideData()
	c, standby := startFollowed(planCluster(t, 3, 2, fewReplicas), dir), startFollowed(onDisk, dir)
	c.follower = c.newFollower("@backup")
	c.follower.start()
	c.write(0, 2000)
	c.awaitDelta()
	standby.follower = standby.newFollower("")
	standby.follower.spec.Args, standby.follower.spec.Log = c.words("standby follow @backup --endpoints "+standby.router.addr), dir+"/standby.log"
	standby.follower.start()

	revert := c.snapshotMachines(stopped)
	c.write(2000, 2500)
	lost, before := c.digest(), c.awaitDelta()
	token := c.presentToken()
	eventually(t, time.Minute, "the standby", func() error { return lacksText(standby.digest(), lost) })

	c.follower.kill()
	revert()
	c.write(5000, 7000)
	c.expect("kv watch --limit 1 --resume-token "+token, 3, "rolled back")
	c.follower.start()
	c.expect("cluster health", 6, "the cluster has lost writes")
	c.awaitDelta()
	c.expect("backup ls @backup --verify", 0, "rolled back")
	c.expectNoMixture()

	eventually(t, time.Minute, "the standby to stop", func() error {
		how, _ := standby.follower.child.Ended()
		return lacksText(how, "exit status 6")
	})
	standby.expect("standby promote @backup", 6, "rolled back")
	if got := standby.digest(); got != lost {
		t.Errorf("the standby has %s, want %s", got, lost)
	}
	standby.run("standby reload @backup --yes")
	if got, want := standby.digest(), c.digest(); got != want {
		t.Errorf("the reloaded standby has %s, want %s", got, want)
	}
	standby.run("standby promote @backup")
	for at, want := range map[string]string{before.Format(time.RFC3339Nano): lost, "latest": c.digest()} {
		if err := standby.redis.FlushAll(t.Context()).Err(); err != nil {
			t.Fatal(err)
		}
		standby.run("backup restore @backup --at " + at)
		if got := standby.digest(); got != want {
			t.Errorf("the state at %s has %s, want %s", at, got, want)
		}
	}
}

func startFollowed(planned *cluster, dir string) *followedCluster {
	planned.begin()
	c := &followedCluster{console: console{planned, dir}, location: " @backup"}
	c.redis = redis.NewClient(&redis.Options{Addr: c.router.redis, ReadTimeout: time.Minute})
	c.t.Cleanup(func() { c.redis.Close() })
	return c
}

// expectNoMixture compares the backup with the cluster, by the commands of the manual.
func (c *followedCluster) expectNoMixture() {
	_, page := snapshotPage(c.t)
	_, page, _ = strings.Cut(page, "### A backup that mixes two histories")
	var printed string
	for _, found := range regexp.MustCompile(`(?m)^ +\$ miructl (.*)`).FindAllStringSubmatch(page, -1) {
		printed += c.ctl(c.words(strings.ReplaceAll(found[1], "s3://backups/prod", "@backup"))...)
	}
	if !strings.Contains(printed, ": 0 keys would be written") || strings.Contains(printed, "different") {
		c.t.Errorf("the comparison has printed:\n%s", printed)
	}
}

// presentToken returns the token with which a watch of all keys begins.
func (c *followedCluster) presentToken() (token string) {
	watch := c.newFollower("")
	watch.spec.Args, watch.spec.Log = c.words("kv watch -o json --endpoints "+c.router.addr), c.dir+"/watch.log"
	watch.start()
	defer watch.kill()
	eventually(c.t, time.Minute, "a token", func() error {
		log, _ := os.ReadFile(watch.spec.Log)
		found := regexp.MustCompile(`"resume_token":"([^"]+)"`).FindSubmatch(log)
		if found == nil {
			return fmt.Errorf("the watch has printed %q", log)
		}
		token = string(found[1])
		return nil
	})
	return token
}

// snapshotMachines copies the directories of the placement driver and all stores as of one moment. The result starts all
// processes on those copies, as often as it is called.
func (c *cluster) snapshotMachines(stopped bool) (revert func()) {
	machines := append([]*process{c.pd}, c.stores...)
	for _, p := range machines {
		if stopped {
			p.stop()
		}
		_ = p.child.Signal(syscall.SIGSTOP)
	}
	for _, p := range machines {
		eventually(c.t, time.Minute, "a copy of "+p.dataDir, func() error { // a rename may have been under way
			return errors.Join(os.RemoveAll(p.dataDir+"-copy"), os.CopyFS(p.dataDir+"-copy", os.DirFS(p.dataDir)))
		})
	}
	for _, p := range machines {
		_ = p.child.Signal(syscall.SIGCONT)
		if stopped {
			p.start()
		}
	}
	c.awaitHealthy()
	return func() {
		killAll(c.all()...)
		for _, p := range machines {
			if err := errors.Join(os.RemoveAll(p.dataDir), os.RemoveAll(p.logDir), os.CopyFS(p.dataDir, os.DirFS(p.dataDir+"-copy"))); err != nil {
				c.t.Fatal(err)
			}
		}
		for _, p := range c.all() {
			p.start()
		}
		eventually(c.t, time.Minute, "all shards to serve", func() error {
			if got := miructl(c.t, "", c.router.addr, "kv", "scan", "--limit", "1"); got.code != 0 {
				return fmt.Errorf("%+v", got)
			}
			return nil
		})
	}
}
