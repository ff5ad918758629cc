package e2e

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/miruvor/miruvor/tools/internal/proc"
)

// The first machine has a store, the placement driver, the router and the backup process. The standby's cluster, and
// the commands of the test, always have the right time.
func TestEndToEndClocksThatAreWrongByAYearDoNoLastingHarm(t *testing.T) {
	skipIfShort(t)
	const year = 365 * 24 * time.Hour
	c := startMistimed(t)
	before := c.mark("before")
	c.expectStandbyToWaitForItsClock(year)

	for _, ahead := range []time.Duration{year, -year} {
		c.misleadAndCorrect(c.firstMachine, ahead, func() { c.expectLocks(c.cluster) })
		c.expectToWork()
		c.expectLocks(c.cluster)
		c.expectLocks(c.standby.cluster)
	}
	between := c.mark("between")

	c.misleadAndCorrect(c.allMachines, -year, func() {})
	c.expectToWork()
	c.misleadAndCorrect(c.allMachines, year, func() {})
	c.expect("cluster health", 6, "miructl cluster reset-time")
	c.expect("cluster reset-time", 0, "")
	c.expectToWork()
	after := c.mark("after")
	c.verify(c.wordList)
	c.standby.verify(c.wordList)

	restored := console{startCluster(t, 1, 2), c.dir}
	restored.run("backup restore @backup --at " + before)
	restored.verify(c.wordList)
	c.expectLocks(restored.cluster)
	for at, mark := range map[string]string{before: "before", between: "between", after: "after", "latest": "after"} {
		restored.run("backup restore @backup --prefix ~mark --merge --existing overwrite --yes --at " + at)
		restored.expect("kv get ~mark", 0, mark)
	}

	c.run("backup retention @backup 1s --yes")
	c.firstMachine[0].restart() // A backup process prunes at its start, and then only every hour.
	c.follower.awaitBases(3)
	c.expect("backup restore @backup --merge --dry-run --at "+after, 6, "the oldest is of")
}

// mistimed is a cluster with the word list, locks, a continuous backup and a standby.
type mistimed struct {
	followedCluster
	firstMachine, allMachines []*wallClock
	standby                   console
	standbyProcess            *wallClock
	wordList                  records
	locks                     []string
}

func startMistimed(t *testing.T) *mistimed {
	c := &mistimed{followedCluster: followedCluster{console: console{planCluster(t, 3, 6), t.TempDir()}, location: " @backup"}}
	c.mountBackup()
	c.follower = c.newFollower("@backup")
	for _, p := range append([]*process{c.follower}, c.all()...) {
		c.allMachines = append(c.allMachines, p.withWallClock())
	}
	c.firstMachine = c.allMachines[:4]
	c.begin()
	c.redis = redis.NewClient(&redis.Options{Addr: c.router.redis, ReadTimeout: time.Minute})
	t.Cleanup(func() { c.redis.Close() })
	c.loadWords()
	c.takeLocks()
	c.follower.start()
	c.follower.awaitLogText(" is complete: ")

	c.standby = console{planCluster(t, 1, 2), c.dir}
	c.standby.pd.spec.Args = append(c.standby.pd.spec.Args, "--raft-log=disk")
	c.standby.stores[0].logBesideData()
	c.standby.begin()
	args := c.words("standby follow @backup --endpoints " + c.standby.router.addr)
	p := &process{t: t, spec: proc.Spec{Name: "standby", Path: built(t, "miructl"), Args: args, Log: c.dir + "/standby.log"}}
	c.standbyProcess = p.withWallClock()
	p.start()
	return c
}

// loadWords loads every 16th word, or all with E2E_FULL.
func (c *mistimed) loadWords() {
	var text []byte
	for i, word := range words(c.t) {
		if i%16 == 0 || os.Getenv("E2E_FULL") != "" {
			text = fmt.Appendf(text, "%s\t%d\n", word, i)
			c.wordList.lines++
		}
	}
	c.wordList.file = c.dir + "/words"
	if err := os.WriteFile(c.wordList.file, text, 0o600); err != nil {
		c.t.Fatal(err)
	}
	c.run("kv load @words")
}

func (c *mistimed) takeLocks() {
	for _, key := range keysOfAllShards() {
		if err := c.redis.SetNX(c.t.Context(), key, "holder", 2*time.Hour).Err(); err != nil {
			c.t.Fatal(err)
		}
		c.locks = append(c.locks, key)
	}
}

// keysOfAllShards returns so many new keys that hardly a shard gets none.
func keysOfAllShards() (keys []string) {
	for range 60 {
		keys = append(keys, "~"+rand.Text())
	}
	return keys
}

func (c *mistimed) expectLocks(in *cluster) {
	c.t.Helper()
	client := redis.NewClient(&redis.Options{Addr: in.router.redis, ReadTimeout: time.Minute})
	defer client.Close()
	var held int64
	eventually(c.t, time.Minute, "a read of the locks", func() (err error) {
		held, err = client.Exists(c.t.Context(), c.locks...).Result()
		return err
	})
	if int(held) != len(c.locks) {
		c.t.Fatalf("%d of %d locks are held", held, len(c.locks))
	}
}

// mark writes a value, and returns the time of a delta that has it. It also waits for the standby.
func (c *mistimed) mark(value string) (at string) {
	c.t.Helper()
	c.run("kv put ~mark " + value)
	eventually(c.t, 5*time.Minute, "the standby", func() error {
		if got := miructl(c.t, "", c.standby.router.addr, "kv", "get", "~mark"); strings.TrimSpace(got.out) != value {
			return fmt.Errorf("%+v", got)
		}
		return nil
	})
	c.standby.expect("cluster health", 0, "s behind")
	return c.awaitDelta().Format(time.RFC3339Nano)
}

func (c *mistimed) expectStandbyToWaitForItsClock(ahead time.Duration) {
	c.t.Helper()
	former := c.locks
	c.standbyProcess.step(ahead)
	c.takeLocks()
	c.awaitDelta()
	c.standbyProcess.awaitLogText("clock is ahead")
	c.standbyProcess.step(0)
	c.mark("corrected")
	c.expectLocks(c.standby.cluster)
	c.locks = former
}

// misleadAndCorrect steps clocks, restarts their processes, and steps the clocks back. At each stage, every shard gets
// writes, and the backup must go on.
func (c *mistimed) misleadAndCorrect(clocks []*wallClock, ahead time.Duration, check func()) {
	c.t.Helper()
	stages := []func(*wallClock){func(w *wallClock) { w.step(ahead) }, (*wallClock).restart, func(w *wallClock) { w.step(0) }}
	for i, stage := range stages {
		c.t.Logf("%d clocks and %v: stage %d", len(clocks), ahead, i+1)
		for _, clock := range clocks {
			stage(clock)
		}
		c.awaitDeltaDated(time.Now().Add(clocks[0].ahead))
		for _, key := range keysOfAllShards() {
			eventually(c.t, time.Minute, "a write", func() error { return c.redis.Set(c.t.Context(), key, 1, 0).Err() })
		}
		check()
	}
}

// awaitDeltaDated waits until the newest restorable delta is dated shortly after a time.
func (c *mistimed) awaitDeltaDated(from time.Time) {
	c.t.Helper()
	eventually(c.t, 3*time.Minute, fmt.Sprint("a delta of ", from), func() error {
		var listed struct{ Chains []struct{ To time.Time } }
		got := miructl(c.t, "", c.router.addr, c.words("backup ls -o json @backup")...)
		if json.Unmarshal([]byte(got.out), &listed) == nil && len(listed.Chains) > 0 {
			if later := listed.Chains[len(listed.Chains)-1].To.Sub(from); later > 0 && later < time.Hour {
				return nil
			}
		}
		return fmt.Errorf("%+v", got)
	})
}

// expectToWork waits for health, and then allows no failure.
func (c *mistimed) expectToWork() {
	c.t.Helper()
	c.awaitHealthy()
	ctx, brief, dated, together := c.t.Context(), keysOfAllShards(), keysOfAllShards(), map[string]any{}
	for i := range brief {
		together[brief[i]] = "together"
	}
	err := c.redis.MSet(ctx, together).Err()
	for i := range brief {
		err = cmp.Or(err, c.redis.Set(ctx, brief[i], 1, 500*time.Millisecond).Err(),
			c.redis.Do(ctx, "SET", dated[i], 1, "EXAT", time.Now().Add(time.Hour).Unix()).Err())
	}
	if err != nil {
		c.t.Fatal(err)
	}
	eventually(c.t, time.Minute, "new keys to expire", func() error {
		if n, err := c.redis.Exists(ctx, brief...).Result(); n > 0 || err != nil {
			return fmt.Errorf("%d are left: %v", n, err)
		}
		return nil
	})
	for _, key := range dated {
		if ttl, err := c.redis.TTL(ctx, key).Result(); (ttl - time.Hour).Abs() > 5*time.Minute {
			c.t.Fatalf("a key that expires in an hour has the TTL %v: %v", ttl, err)
		}
	}
	c.mark(rand.Text())
	c.expect("cluster check --wait=1m --accept=health,durability,zones,drivers,routers,tls,certificates,users,memory", 0, "the newest delta in")
}
