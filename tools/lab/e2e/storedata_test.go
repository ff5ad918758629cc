package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/router/client"
)

// storedDir has the archives COMMIT-memory.tar.gz and COMMIT-disk.tar.gz for each stored build. Each holds:
//
//	data.tar.gz   the directories of a placement driver and four stores
//	backup/       a backup of the same records
//	chain/        from level 8, a base and deltas that end with them, encrypted if there is a chain.key
//	records.json  the records
//	formats.txt   the feature level and the formats of the build
const storedDir, storedSuffix = "testdata/stored", ".tar.gz"

// storedHost is where a cluster listens while its data is made. Stores dial the
// addresses in the data until they learn new ones, and no other test uses this host.
const storedHost = "127.77.0.1"

// TestStoreData adds archives to storedDir. scripts/store-data runs it.
func TestStoreData(t *testing.T) {
	name := os.Getenv("E2E_STORE_AS")
	if name == "" {
		t.Skip("writes test data: scripts/store-data COMMIT")
	}
	for _, raftLog := range []string{"memory", "disk"} {
		t.Run(raftLog, func(t *testing.T) { storeData(t, filepath.Join(storedDir, name+"-"+raftLog+storedSuffix), raftLog) })
	}
}

func storeData(t *testing.T, target, raftLog string) {
	if _, err := os.Stat(target); err == nil {
		t.Fatalf("%s exists, and stored data is never replaced", target)
	}
	c, dir := planWithLog(t, 4, raftLog), t.TempDir()
	for _, p := range c.all() {
		p.listenOn(storedHost)
	}
	var clocks []*wallClock
	for _, p := range c.stores {
		clocks = append(clocks, p.withWallClock())
	}
	c.begin()
	c.storeTimeReset(clocks)
	// This leaves the records of a change, and the mode of earlier builds.
	c.ctl("config", "set", "wal.sync", "interval", "--yes")
	c.ctl("config", "set", "wal.sync-interval", "300ms")
	c.ageData()
	if c.featureLevel().Level >= level.Flushes {
		c.storeFlush()
	}
	c.storeChain(dir, raftLog == "disk")
	c.storeCache()
	c.ctl("backup", "create", filepath.Join(dir, "backup"), "--exclude-namespace", "stored-cache")
	c.storeEtcd()
	records, err := json.Marshal(c.samples())
	if err != nil {
		t.Fatal(err)
	}
	writeLines(t, filepath.Join(dir, "records.json"), strings.SplitAfter(string(records), "},"))
	writeLines(t, filepath.Join(dir, "formats.txt"), c.formats(filepath.Join(dir, "backup")))

	// Logs on disk are left by a crash. Logs in memory are saved by a planned stop,
	// and their files are not archived, as after a reboot.
	if raftLog == "disk" {
		c.storeFreeze()
		killAll(c.all()...)
	} else {
		c.terminate()
	}
	output(t, "tar", "--create", "--gzip", "--file", filepath.Join(dir, "data.tar.gz"), "--directory", filepath.Dir(c.pd.dataDir),
		"--sparse", "--hole-detection=raw", "--owner=0", "--group=0", "--exclude=wal/*.tmp", "--exclude=db/LOG*",
		"pd", "store-1", "store-2", "store-3", "store-4")
	output(t, "tar", "--create", "--gzip", "--file", target, "--directory", dir, "--sort=name", "--owner=0", "--group=0", ".")
}

// storeTimeReset leaves a shard whose time has been set back.
func (c *cluster) storeTimeReset(clocks []*wallClock) {
	c.t.Helper()
	for _, clock := range clocks {
		clock.step(time.Hour)
	}
	conn := redistest.Dial(c.t, c.router.redis)
	defer conn.Close()
	eventually(c.t, time.Minute, "a key to expire early", func() error {
		conn.Do("set", "early", "1", "exat", fmt.Sprint(time.Now().Add(30*time.Minute).Unix()))
		if reply := conn.Do("exists", "early"); !strings.HasPrefix(reply, ":0") {
			return errors.New(reply)
		}
		return nil
	})
	for _, clock := range clocks {
		clock.step(0)
	}
	eventually(c.t, time.Minute, "the reset", func() error {
		if out := c.ctl("cluster", "reset-time"); !strings.Contains(out, "is set back") {
			return errors.New(out)
		}
		return nil
	})
}

// storeFlush leaves the entries of a flush that has needed several steps.
func (c *cluster) storeFlush() {
	c.t.Helper()
	conn := redistest.Dial(c.t, c.router.redis)
	defer conn.Close()
	conn.Do("select", "9")
	conn.Do("eval", "for i = 1, 1100 do redis.call('set', '{flushed}' .. i, 1) end", "0")
	if got := conn.Do("dbsize") + conn.Do("flushdb") + conn.Do("dbsize"); got != ":1100\r\n+OK\r\n:0\r\n" {
		c.t.Fatalf("the flush gave %q", got)
	}
}

// storeFreeze returns while a script has frozen the root, whose keys expire during each of its runs.
func (c *cluster) storeFreeze() {
	c.t.Helper()
	const (
		write = "for i = 1, 300 do redis.call('set', '{frozen}' .. i, 'value', 'px', 100 * i) end"
		read  = `for i = 1, 300 do redis.call('get', '{frozen}' .. i) end
			local began = redis.call('time')[1]
			while redis.call('time')[1] - began < 4 do end
			return redis.call('del', '{frozen}300')`
	)
	conn := redistest.Dial(c.t, c.router.redis)
	c.t.Cleanup(conn.Close)
	conn.Do("eval", write, "0")
	conn.Send(redistest.Encode("eval", read, "0"))
	eventually(c.t, time.Minute, "the freeze", func() error {
		if c.router.metric(c.t, "miruvor_router_redis_script_freezes_total", "") == 0 {
			return errors.New("the script has frozen nothing")
		}
		return nil
	})
}

const (
	// storedCacheFields makes the hash of the stored cache large enough to have nodes.
	storedCacheFields = 2000
	// storedCacheBytes is the size of that hash, with its key and the overhead of its elements.
	storedCacheBytes = 41899
)

// storeCache leaves a namespace with an eviction policy, keyspace events and counters.
func (c *cluster) storeCache() {
	c.t.Helper()
	c.ctl("namespace", "create", "stored-cache")
	c.ctl("namespace", "set", "stored-cache", "--keyspace-events", "Ex")
	c.ctl("quota", "set", "--namespace", "stored-cache", "--storage", "1GiB", "--evict", "volatile-lru")
	password := strings.TrimSpace(c.ctl("user", "add", "cache-user", "--namespace", "stored-cache", "--role", "readwrite", "--generate-password"))
	conn := redistest.Dial(c.t, c.router.redis)
	defer conn.Close()
	expectText(c.t, conn.Do("auth", "cache-user", password), "+OK")
	hset := []string{"hset", "hash"}
	for i := range storedCacheFields {
		hset = append(hset, fmt.Sprintf("%04d", i), "value!")
	}
	expectText(c.t, conn.Do(hset...), fmt.Sprint(":", storedCacheFields))
}

// expectStoredCache checks what storeCache has left.
func (c *cluster) expectStoredCache() {
	c.t.Helper()
	expectText(c.t, c.ctl("namespace", "show", "stored-cache"), "volatile-lru", "events      Ex")
	c.expectCounters("stored-cache", storedCacheBytes)
}

// storeChain follows further writes: new, changed and deleted keys, and an edit of a large collection.
// A second follower goes on from the first.
func (c *cluster) storeChain(dir string, encrypted bool) {
	c.t.Helper()
	f, flags := &followedCluster{console: console{c, c.t.TempDir()}, location: " " + dir + "/chain"}, "--users"
	if encrypted {
		flags += " --recipient " + strings.TrimSpace(c.ctl("backup", "keygen", dir+"/chain.key"))
	}
	follower := f.newFollower(flags + f.location)
	follower.start()
	f.awaitDelta()
	c.writeSamples("followed")
	c.writeLaterSamples("followed")
	f.awaitDelta()
	follower.stop()
	follower.start()
	c.deleteSamples("followed/binary")
	conn := redistest.Dial(c.t, c.router.redis)
	defer conn.Close()
	expectText(c.t, conn.Do("lpop", samplePrefix+"first/long"), "$1\r\na")
	f.awaitDelta()
	follower.stop()
	c.ctl("backup", "forget", dir+"/chain")
	c.ctl("backup", "ls", dir+"/chain", "--verify")
}

// planWithLog plans a cluster of three shards with the given raft.log.
func planWithLog(t *testing.T, stores int, raftLog string) *cluster {
	t.Helper()
	c := planCluster(t, stores, 3)
	c.pd.spec.Args = append(c.pd.spec.Args, "--raft-log="+raftLog)
	if raftLog == "disk" {
		for _, s := range c.stores {
			s.logBesideData()
		}
	}
	return c
}

func (p *process) listenOn(host string) {
	move := strings.NewReplacer("127.0.0.1", host).Replace
	p.addr, p.metrics, p.redis, p.http = move(p.addr), move(p.metrics), move(p.redis), move(p.http)
	for i, arg := range p.spec.Args {
		p.spec.Args[i] = move(arg)
	}
}

// ageData leaves the traces of a long life: table files and write-ahead logs,
// a split, moved replicas, a drained store, a changed setting, a user, a history of changes,
// and keys about to expire.
// Store 1 gets its replicas back after keys that it once held were deleted.
func (c *cluster) ageData() {
	c.t.Helper()
	c.ctl("config", "set", "store.down-after", "47m")
	c.ctl("role", "add", "stored-role")
	c.ctl("role", "grant", "stored-role", "read,write", samplePrefix)
	c.ctl("user", "add", "stored-user", "--role", "stored-role", "--no-password")
	c.ctl("cluster", "mode", "read-only")
	c.ctl("cluster", "mode", "read-write")
	c.ctl("namespace", "create", "stored-namespace")
	c.inDatabase3("+OK\r\n", "set", "stored", "value")
	c.writeSamples("first")
	c.writeLaterSamples("first")
	c.writeSamples("doomed")
	c.split(1, 2*time.Minute)
	c.terminate()
	c.startAgain()
	c.drainFully(1)
	c.deleteSamples("doomed/")
	c.ctl("store", "undrain", "1")
	c.drainFully(4)
	kv := c.open()
	defer kv.Close()
	tallyToken(c.t.Context(), c.t, kv) // the shards record the changes that follow
	c.writeSamples("last")
	c.writeLaterSamples("last")
	for i := range 8 {
		if _, err := kv.Put(c.t.Context(), fmt.Append(nil, samplePrefix, "short-lived/", i), nil, client.TTL(30*time.Second)); err != nil {
			c.t.Fatal(err)
		}
	}
}

// inDatabase3 expects a reply to a Redis command. A new router needs a moment to learn of databases.
func (c *cluster) inDatabase3(want string, command ...string) {
	c.t.Helper()
	conn := redistest.Dial(c.t, c.router.redis)
	defer conn.Close()
	eventually(c.t, time.Minute, "database 3", func() error {
		if reply := conn.Do("select", "3"); reply != "+OK\r\n" {
			return errors.New(reply)
		}
		return nil
	})
	if got := conn.Do(command...); got != want {
		c.t.Fatalf("%q: got %q, want %q", command, got, want)
	}
}

func (c *cluster) drainFully(store uint64) {
	c.t.Helper()
	c.ctl("store", "drain", fmt.Sprint(store))
	eventually(c.t, 2*time.Minute, "the store to be drained", func() error { return c.without(store) })
	c.nothingLeftBehind()
}

// formats lists the feature level of the cluster, the format of a backup that was
// made of it, and the formats that its binaries report.
func (c *cluster) formats(backup string) []string {
	c.t.Helper()
	var manifest struct{ Format int }
	readJSON(c.t, filepath.Join(backup, "manifest.json"), &manifest)
	lines := []string{fmt.Sprint("feature level ", c.featureLevel().Level), fmt.Sprint("backup format ", manifest.Format)}
	for _, p := range []*process{c.pd, c.stores[0]} {
		lines = append(lines, regexp.MustCompile(`\w[\w ]* format \d+`).FindAllString(output(c.t, p.spec.Path, "--version"), -1)...)
	}
	slices.Sort(lines)
	return lines
}

func readJSON(t *testing.T, file string, into any) {
	t.Helper()
	text, err := os.ReadFile(file)
	if err == nil {
		err = json.Unmarshal(text, into)
	}
	if err != nil {
		t.Fatalf("read %s: %v", file, err)
	}
}
