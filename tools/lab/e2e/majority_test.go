package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"

	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miruchaos/disk"
)

// majorityScene is one shard that store 1 leads. Its followers, stores 2 and 3, have faulty disks.
type majorityScene struct {
	*cluster
	disks    []*disk.Disk
	etcdAddr string
}

func beginMajorityScene(t *testing.T) majorityScene {
	s := majorityScene{cluster: planCluster(t, 3, 1, fewReplicas), etcdAddr: planner(t).NewAddr()}
	for _, follower := range s.stores[1:] {
		s.disks = append(s.disks, follower.mountFaultyDisk())
	}
	s.router.spec.Args = append(s.router.spec.Args, "--etcd-addr="+s.etcdAddr, "--etcd-namespace=etcd")
	s.begin()
	s.ctl("namespace", "create", "etcd", "--etcd")
	s.leadAllFrom(1)
	return s
}

// The followers still append to their logs in memory, so the leader commits, applies and syncs the writes.
func TestEndToEndNoWriteIsAcknowledgedOrShownWhileBothFollowersCannotSync(t *testing.T) {
	t.Parallel()
	s := beginMajorityScene(t)
	writers := s.writeInEveryWay()
	for _, w := range writers {
		w.awaitBeyond(0)
	}

	setTrouble(t, hungSyncs, s.disks...)
	begun := map[string]int64{}
	for way, w := range writers {
		begun[way] = w.begun.Load()
	}
	for _, follower := range s.stores[1:] { // that takes seconds
		eventually(t, time.Minute, follower.spec.Name+" to notice its disk", func() error {
			page, err := get("http://" + follower.metrics + "/metrics")
			return errors.Join(err, lacksText(page.body, `miruvor_store_problem{kind="disk_hung"} 1`))
		})
	}
	for way, w := range writers {
		if w.succeeded.Load() > begun[way] {
			t.Errorf("safety violation: %s has succeeded, although only the leader can sync", way)
		}
	}

	setTrouble(t, disk.Trouble{}, s.disks[1])
	for _, w := range writers {
		w.awaitBeyond(w.begun.Load())
	}
}

// writeInEveryWay starts a writer for each protocol, and one that counts a write as done when a read shows it.
func (s majorityScene) writeInEveryWay() map[string]*numberedWriter {
	t, kv, rdb := s.t, s.open(), redis.NewClient(&redis.Options{Addr: s.router.redis, MaxRetries: -1, ContextTimeoutEnabled: true})
	etcd, err := clientv3.New(clientv3.Config{Endpoints: []string{s.etcdAddr}, Logger: zap.NewNop()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { kv.Close(); rdb.Close(); etcd.Close() })
	return map[string]*numberedWriter{
		"a put by gRPC": startNumberedWriter(t, "grpc/", putBy(kv)),
		"a SET by Redis": startNumberedWriter(t, "redis/", func(ctx context.Context, key string) error {
			return rdb.Set(ctx, key, "v", 0).Err()
		}),
		"a put by etcd's API": startNumberedWriter(t, "etcd/", func(ctx context.Context, key string) error {
			_, err := etcd.Put(ctx, key, "v")
			return err
		}),
		"a read of a new write": startNumberedWriter(t, "shown/", func(ctx context.Context, key string) error {
			hasty, cancel := context.WithTimeout(ctx, writeTimeout/2)
			defer cancel()
			_ = putBy(kv)(hasty, key) // only the read matters
			_, found, err := kv.Get(ctx, []byte(key))
			if err == nil && !found {
				err = errors.New("the write has no effect yet")
			}
			return err
		}),
	}
}

// The other follower syncs a little slower, so that the leader relies on the one that fails.
func TestEndToEndOneSlowOrDeadFollowerCostsOneShortDelay(t *testing.T) {
	skipIfShort(t)
	const halfATick = 25 * time.Millisecond
	s := beginMajorityScene(t)
	victim, kv := s.stores[1], s.open()
	defer kv.Close()
	setTrouble(t, disk.Trouble{Calls: disk.Syncs, Delay: 2 * time.Millisecond}, s.disks[1])
	timePuts := func() (took []time.Duration) {
		for range 100 {
			began := time.Now()
			if _, err := kv.Put(t.Context(), []byte("key"), nil); err != nil {
				t.Fatal(err)
			}
			took = append(took, time.Since(began))
		}
		slices.Sort(took)
		return took
	}
	mendDisk := func() { setTrouble(t, disk.Trouble{}, s.disks[0]) }
	for _, fault := range []struct {
		name       string
		begin, end func()
	}{
		{"has a slow disk", func() { setTrouble(t, disk.Trouble{Calls: disk.Syncs, Delay: 2 * election}, s.disks[0]) }, mendDisk},
		{"has a hung disk", func() { setTrouble(t, hungSyncs, s.disks[0]) }, mendDisk},
		{"is paused", func() { signal(victim, syscall.SIGSTOP) }, func() { signal(victim, syscall.SIGCONT) }},
		{"is dead", victim.kill, victim.start},
	} {
		// A delay that the cluster causes repeats, and a stall of the test machine does not.
		eventually(t, time.Minute, "fast writes while a follower "+fault.name, func() error {
			s.awaitReplicated()
			s.leadAllFrom(1)
			before := timePuts()
			fault.begin()
			during := timePuts()
			fault.end()
			said := fmt.Sprintf("a follower %s: p90 %v (before %v), longest %v", fault.name, quantile(during, 0.9), quantile(before, 0.9), quantile(during, 1))
			t.Log(said)
			if quantile(during, 0.9) > quantile(before, 0.9)+halfATick || quantile(during, 1) > election/2 {
				return errors.New(said)
			}
			return nil
		})
	}
}

// A cluster of the last release is upgraded under load. Its status promises a majority only after the raise of the feature
// level. Then all power fails, and the store that leads never returns.
func TestTwoReleasesKeepThePromiseOfAMajority(t *testing.T) {
	releasedBin(t)
	t.Parallel()
	c := planCluster(t, 3, 3)
	var disks []*disk.Disk
	for _, s := range c.stores {
		disks = append(disks, s.mountFaultyDisk())
	}
	u := startWithOldRelease(c)
	u.ctl("config", "set", "level.raise-after", "off")
	for _, p := range u.all() {
		u.replace(u.newBin, p)
		if u.promisesMajority() {
			t.Fatalf("the status promises a majority after the upgrade of %s, before the raise", p.spec.Name)
		}
	}
	expectText(t, u.show("cluster", "status").out, "only leaders sync")
	u.ctl("halt")
	u.placeLeaders(func(uint64, []uint64) uint64 { return 1 })
	u.raiseFeatureLevel()
	eventually(t, time.Minute, "the status to promise a majority", func() error { return lacksText(fmt.Sprint(u.promisesMajority()), "true") })
	expectText(t, u.show("cluster", "status").out, "a majority syncs each write")
	u.load.finish()

	kv := u.open()
	defer kv.Close()
	writer := startNumberedWriter(t, "once/", putBy(kv))
	writer.awaitBeyond(50)
	setTrouble(t, hungSyncs, disks[1:]...)
	stuck := writer.begun.Load() + 1
	awaitAtOnce(t, "a write that no follower can sync", func() bool { return writer.begun.Load() > stuck })
	u.cutAllPower(disks)
	acknowledged := writer.stop()

	startEach([]*process{u.pd, u.router, u.stores[1], u.stores[2]})
	u.expectKeys("once/", acknowledged)
	u.expectSamples(u.want)
	if health := u.show("cluster", "health").out; strings.Contains(health, "may have lost") {
		t.Error("health reports a loss")
	}
}

func (c *cluster) promisesMajority() bool {
	c.t.Helper()
	var status struct {
		MajoritySync *bool `json:"majority_sync"`
	}
	if err := c.queryJSON(&status, "cluster", "status"); err != nil || status.MajoritySync == nil {
		c.t.Fatalf("the status does not say whether a majority syncs: %v", err)
	}
	return *status.MajoritySync
}

// cutAllPower ends all processes. The stores lose their logs, and whatever their disks have not synced.
func (c *cluster) cutAllPower(disks []*disk.Disk) {
	c.t.Helper()
	var err error
	for _, p := range c.all() {
		signal(p, syscall.SIGKILL)
	}
	for _, d := range disks {
		err = errors.Join(err, d.PowerOff())
	}
	killAll(c.all()...)
	for i, d := range disks {
		err = errors.Join(err, d.PowerOn(disk.LoseAll, 0), d.SetTrouble(disk.Trouble{}), os.RemoveAll(c.stores[i].logDir))
	}
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) expectKeys(prefix string, keys []string) {
	c.t.Helper()
	var found answer
	eventually(c.t, time.Minute, "all shards to serve", func() error {
		if found = miructl(c.t, "", c.router.addr, "kv", "scan", "--prefix", prefix); found.code != 0 {
			return errors.New(found.err)
		}
		return nil
	})
	for _, key := range keys {
		if !strings.Contains(found.out, key+"\t") {
			c.t.Errorf("safety violation: the acknowledged write of %s is lost", key)
		}
	}
}

// numberedWriter writes one new key after another, numbered from 1.
type numberedWriter struct {
	t *testing.T
	// begun and succeeded are the numbers of the latest such writes.
	begun, succeeded atomic.Int64
	// stop returns the keys of the writes that have succeeded.
	stop func() []string
}

// writeTimeout is short, so that a writer tries many writes during a fault.
const writeTimeout = time.Second

func startNumberedWriter(t *testing.T, prefix string, write func(ctx context.Context, key string) error) *numberedWriter {
	w := &numberedWriter{t: t}
	ctx, cancel := context.WithCancel(t.Context())
	var writing sync.WaitGroup
	var keys []string
	writing.Go(func() {
		for pace := time.Tick(10 * time.Millisecond); ctx.Err() == nil; <-pace {
			n := w.begun.Add(1)
			key := fmt.Sprint(prefix, n)
			call, cancel := context.WithTimeout(ctx, writeTimeout)
			if write(call, key) == nil {
				keys = append(keys, key)
				w.succeeded.Store(n)
			}
			cancel()
		}
	})
	w.stop = func() []string {
		cancel()
		writing.Wait()
		return keys
	}
	t.Cleanup(func() { w.stop() })
	return w
}

// awaitBeyond waits until a write with a higher number has succeeded.
func (w *numberedWriter) awaitBeyond(n int64) {
	w.t.Helper()
	awaitAtOnce(w.t, "a write to succeed", func() bool { return w.succeeded.Load() > n })
}

func putBy(kv *client.Client) func(context.Context, string) error {
	return func(ctx context.Context, key string) error {
		_, err := kv.Put(ctx, []byte(key), []byte("v"))
		return err
	}
}
