package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/tools/miruchaos/disk"
)

// olderCluster runs the last release below the floor, until replaceRelease.
type olderCluster struct {
	console
	oldBin, newBin string
	processes      []*process
}

// planOlder also makes the test use that release's miructl and miruload, so the test cannot be parallel.
func planOlder(c *cluster, otherDrivers ...*process) *olderCluster {
	c.t.Helper()
	o := &olderCluster{console{c, c.t.TempDir()}, os.Getenv("MIRUVOR_BIN_BELOW_FLOOR"), built(c.t, ""), append(c.all(), otherDrivers...)}
	if o.oldBin == "" {
		c.t.Skip("needs the binaries of a release below the floor: make below-floor")
	}
	for _, s := range c.stores {
		s.spec.Args = append(s.spec.Args, fewReplicas)
	}
	o.install(o.oldBin)
	return o
}

func (o *olderCluster) install(bin string) {
	o.t.Setenv("MIRUVOR_BIN", bin)
	for _, p := range o.processes {
		p.install(bin)
	}
}

// replaceRelease starts the stopped cluster with the new release.
func (o *olderCluster) replaceRelease() {
	o.t.Helper()
	o.install(o.newBin)
	startEach(o.processes)
	o.awaitReplicated()
	o.awaitLevel(level.Oldest)
}

// L20: a rolling upgrade that was begun by mistake ends at its first process, which can be rolled back.
func TestBelowTheFloorANewProcessExits(t *testing.T) {
	for _, n := range []int{1, 3} {
		t.Run(fmt.Sprint(n, " placement drivers"), func(t *testing.T) {
			c, drivers := planWithDrivers(t, n)
			o := planOlder(c.cluster, drivers[1:]...)
			startEach(drivers[1:])
			o.begin()
			before, load := o.featureLevel().Level, o.beginVerifiedLoad()
			for _, p := range []*process{o.stores[0], leading(t, drivers, o.router.addr), drivers[n-1], o.router} {
				terminateAll(p)
				p.expectRemedy(o.newBin)
				if p != o.router {
					o.run("kv put while-it-is-down 1")
				}
				p.install(o.oldBin)
				p.start()
				o.awaitReplicated() // fails if any process has ended
				eventuallyReady(t, time.Minute, p.spec.Name+" to be ready", p.ready)
			}
			empty := o.anotherStore(t, filepath.Join(t.TempDir(), "empty"))
			empty.spec.Args = append(empty.spec.Args, fewReplicas)
			empty.expectRemedy(o.newBin)

			o.awaitLevel(before)
			o.awaitHealthy()
			o.awaitVerdict(0, "good replicas")
			load.finish()

			killAll(o.processes...)
			o.replaceRelease()
			o.expect("kv get while-it-is-down", 0, "1")
		})
	}
}

// With wal.sync=interval, the last acknowledged writes are only in the logs, in the old formats. One store is further behind.
func TestBelowTheFloorAPowerCutLosesNothing(t *testing.T) {
	for _, stored := range []string{"95bb30e-disk", "e8b9238-disk"} {
		for name, moment := range map[string]func(*olderCluster, *transfers){
			"a store is behind": func(o *olderCluster, load *transfers) {
				o.stores[2].kill()
				load.awaitMore(200)
			},
			"a split begins":   func(o *olderCluster, _ *transfers) { o.splitUntil(splitBegun) },
			"a split is ready": func(o *olderCluster, _ *transfers) { o.splitUntil(splitReady) },
			"a split ends":     func(o *olderCluster, _ *transfers) { o.splitUntil(splitEnded) },
		} {
			t.Run(stored+"/"+name, func(t *testing.T) {
				if stored != "95bb30e-disk" {
					skipIfShort(t)
				}
				o := planOlder(planWithLog(t, 4, "disk"))
				power := o.mountOneDisk()
				want := o.installStored(stored)
				output(t, "find", filepath.Dir(o.pd.dataDir), "-exec", "sync", "{}", "+") // tar syncs nothing
				o.startAgain()
				parent, load := o.shardList()[0].ID, o.beginTransfers()
				load.awaitMore(100)
				moment(o, load)

				if err := power.PowerOff(); err != nil {
					t.Fatal(err)
				}
				killAll(o.processes...)
				load.stop()
				if err := power.PowerOn(disk.LoseAll, 0); err != nil {
					t.Fatal(err)
				}

				o.replaceRelease()
				load.check()
				if strings.Contains(name, "split") {
					o.split(parent, 2*time.Minute) // completes the attempt, or makes another
				}
				o.expectRisen(want)
				load.check()
			})
		}
	}
}

// What the old release's placement driver logs during a split.
const splitBegun, splitReady, splitEnded = "split started", "split ready", "a shard has split"

// splitUntil begins a split, and returns when the placement driver logs a text.
func (o *olderCluster) splitUntil(text string) {
	o.t.Helper()
	known := len(o.pd.logText())
	eventually(o.t, 2*time.Minute, "the split to be accepted", func() error {
		return o.queryJSON(new(any), "shard", "split", fmt.Sprint(o.shardList()[0].ID), "--yes")
	})
	awaitAtOnce(o.t, text, func() bool { return strings.Contains(o.pd.logText()[known:], text) })
}

// mountOneDisk puts the directories of all processes on a disk of miruchaos, so that they lose power at one instant.
func (o *olderCluster) mountOneDisk() *disk.Disk {
	for _, p := range o.processes {
		p.spec.Log = filepath.Join(o.dir, filepath.Base(p.spec.Log))
	}
	return mountDisk(o.t, o.newBin, filepath.Dir(o.pd.dataDir))
}

// transfers is a load of transactions over shards. Each caller counts its own in several keys, and in a list.
type transfers struct {
	t            *testing.T
	redis        *redis.Client
	acknowledged [6]atomic.Int64
	stop         func()
}

const countersOfACaller = 4

func transferKey(caller, counter int) string { return fmt.Sprintf("transfers/%d/%d", caller, counter) }

func (o *olderCluster) beginTransfers() *transfers {
	l := &transfers{t: o.t, redis: redis.NewClient(&redis.Options{Addr: o.router.redis, MaxRetries: -1, ReadTimeout: time.Minute})}
	ctx, cancel := context.WithCancel(o.t.Context())
	var callers sync.WaitGroup
	for caller := range l.acknowledged {
		callers.Go(func() {
			for l.transfer(ctx, caller) == nil { // so only its last transaction can have an unknown outcome
				l.acknowledged[caller].Add(1)
			}
		})
	}
	l.stop = func() { cancel(); callers.Wait() }
	o.t.Cleanup(func() { l.stop(); l.redis.Close() })
	return l
}

func (l *transfers) transfer(ctx context.Context, caller int) error {
	_, err := l.redis.TxPipelined(ctx, func(p redis.Pipeliner) error {
		for counter := range countersOfACaller {
			p.Incr(ctx, transferKey(caller, counter))
		}
		p.RPush(ctx, transferKey(caller, -1), "element")
		p.Set(ctx, transferKey(caller, -2), "a relative TTL is stored differently from level 14 on", time.Hour)
		return nil
	})
	return err
}

func (l *transfers) total() (n int64) {
	for caller := range l.acknowledged {
		n += l.acknowledged[caller].Load()
	}
	return n
}

func (l *transfers) awaitMore(n int64) {
	l.t.Helper()
	due := l.total() + n
	awaitAtOnce(l.t, "transactions", func() bool { return l.total() >= due })
}

// check needs the load to be stopped.
func (l *transfers) check() {
	l.t.Helper()
	for caller := range l.acknowledged {
		var length int64
		eventually(l.t, time.Minute, "the list", func() (err error) {
			length, err = l.redis.LLen(l.t.Context(), transferKey(caller, -1)).Result()
			return err
		})
		if acknowledged := l.acknowledged[caller].Load(); length != acknowledged && length != acknowledged+1 {
			l.t.Errorf("safety violation: caller %d has %d elements after %d transactions", caller, length, acknowledged)
		}
		for counter := range countersOfACaller {
			if n, err := l.redis.Get(l.t.Context(), transferKey(caller, counter)).Int64(); n != length {
				l.t.Errorf("safety violation: caller %d has the count %d beside %d elements: %v", caller, n, length, err)
			}
		}
	}
}

func TestBelowTheFloorABegunChainIsContinued(t *testing.T) {
	o := planOlder(planCluster(t, 3, 2))
	o.begin()
	f := &followedCluster{console: o.console, location: " @backup", redis: redis.NewClient(&redis.Options{Addr: o.router.redis})}
	defer f.redis.Close()
	f.write(0, 1000)
	follower := f.newFollower("@backup")
	follower.start()
	f.awaitDelta()
	f.write(1000, 2000)
	f.awaitDelta()
	follower.stop()
	f.write(2000, 2500)
	o.terminate()

	o.replaceRelease()
	f.write(2500, 3000)
	follower.install(o.newBin)
	follower.start()
	f.awaitDelta()
	follower.stop()
	if log := follower.logText(); strings.Count(log, "writing the base") != 1 {
		t.Errorf("want one full backup, and then only deltas:\n%s", log)
	}
	restored := &followedCluster{console: console{startCluster(t, 1, 1, fewReplicas), o.dir}}
	restored.redis = redis.NewClient(&redis.Options{Addr: restored.router.redis})
	defer restored.redis.Close()
	restored.run("backup restore @backup")
	if got, want := restored.digest(), f.digest(); got != want {
		t.Errorf("the restored cluster has %s, want %s", got, want)
	}
}

// Before level 8, a user could write keys that now name a database.
func TestBelowTheFloorAKeyWithAReservedPrefixStays(t *testing.T) {
	o := planOlder(planWithLog(t, 4, "disk"))
	o.startStored("4484d27-disk")
	o.run("kv put __db:old mine")
	o.terminate()

	o.replaceRelease()
	database := func(db int) redis.Options { return redis.Options{Addr: o.router.redis, DB: db} }
	expectRedis(t, database(1), "dbsize", `key "__db:old"`)
	o.expect("namespace create shop", 3, `the key "__db:old"`)
	expectRedis(t, database(0), "get __db:old", "mine")
	o.run("kv del __db:old")
	o.expect("namespace create shop", 0, "created")
}

// R55: shards count the keys of namespaces from level 9 on.
func TestBelowTheFloorOldKeysAreCounted(t *testing.T) {
	o := planOlder(planWithLog(t, 4, "disk"))
	o.startStored("30b5da0-disk")
	o.ctl("kv", "put", storedNamespaceKey, "value")
	o.terminate()

	o.replaceRelease()
	o.expectCounters("stored-namespace", len(storedNamespaceKey+"value"))
}
