package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/shard/etcd"
)

// A backup taken under load is restored into a cluster with another shard count. Unchanged
// keys must match; the others must hold a value that was written to them. An etcd keeps its keys and leases, and jumps.
func TestEndToEndABackupIsRestoredIntoAnotherCluster(t *testing.T) {
	t.Parallel()
	from, to := startCluster(t, 1, 4), startCluster(t, 1, 7)
	still := from.writeStableKeys(3_000)
	from.writeCollections("first")
	from.checkToolsOnCollections("first")
	from.ctl("namespace", "create", storedEtcd, "--etcd")
	var image etcdImage
	from.withStoredEtcd(func(ctx context.Context, client *clientv3.Client) { image = writeEtcd(ctx, t, client, "first") })
	dir := filepath.Join(t.TempDir(), "b")

	expectRedis(t, redis.Options{Addr: from.router.redis}, "config set notify-keyspace-events Ex", "OK")
	from.interruptedBackupLeavesNothing(dir)
	stop := from.countUp()
	said := from.ctl("backup", "create", dir, "--rate", "2MiB", "-o", "json")
	last := stop()
	var made struct {
		Cluster string `json:"cluster"`
		Shards  int    `json:"shards"`
		Keys    int    `json:"keys"`
	}
	if err := json.Unmarshal([]byte(said), &made); err != nil || made.Cluster != from.id() || made.Shards != 4 || made.Keys < len(still) {
		t.Fatalf("%+v, of cluster %s with %d keys: %v", made, from.id(), len(still), err)
	}
	from.ctl("backup", "ls", dir, "--verify")

	to.refuses(6, "is damaged", "backup", "restore", corruptedCopy(t, dir))
	if held := to.allRecords(); len(held) > 0 {
		t.Fatalf("a damaged backup left %d keys", len(held))
	}
	to.ctl("backup", "restore", dir, "--dry-run")
	if held := to.allRecords(); len(held) > 0 {
		t.Fatalf("a dry run left %d keys", len(held))
	}
	to.ctl("backup", "restore", dir)
	to.expectRestored(from.samples())
	expectRedis(t, redis.Options{Addr: to.router.redis}, "config get notify-keyspace-events", "xE")
	restored := to.allRecords()
	// The timer of a restored etcd's history ends when it is due, unless a call has come first.
	restored[string(etcd.Prefix(keyspace.EtcdPrefix(storedEtcd)).Timer(0))] = client.Record{}
	if len(restored) != made.Keys {
		t.Errorf("safety violation: %d keys of %d came back", len(restored), made.Keys)
	}
	for key, want := range still {
		if got := restored[key]; !bytes.Equal(got.Value, want.Value) || !got.Expiry.Equal(want.Expiry) {
			t.Fatalf("safety violation: key %q has %d bytes and expires at %v, want %d and %v", key, len(got.Value), got.Expiry, len(want.Value), want.Expiry)
		}
	}
	for key, r := range restored {
		var of, n int
		if _, err := fmt.Sscanf(key, "count/%d", &of); err != nil {
			continue
		}
		if _, err := fmt.Sscan(string(r.Value), &n); err != nil || n%500 != of || n > last {
			t.Errorf("safety violation: key %q has %q, which was not written by then: the last was %d", key, r.Value, last)
		}
	}
	to.withStoredEtcd(func(ctx context.Context, client *clientv3.Client) {
		expectJumpedEtcd(ctx, t, client, image)
		image = writeEtcd(ctx, t, client, "second")
	})
	to.refuses(6, "holds keys", "backup", "restore", dir)
	to.refuses(6, "nothing was written", "backup", "restore", dir, "--merge", "--existing", "fail")

	from.ctl("backup", "create", dir+"-scan", "--cut=off")
	to.deleteSamples("")
	expectText(t, to.ctl("backup", "restore", dir+"-scan", "--merge", "--allow-incomplete"), "an etcd cannot be merged")
	to.expectRestored(from.samples())
	to.withStoredEtcd(func(ctx context.Context, client *clientv3.Client) {
		if got := imageOfEtcd(ctx, t, client); got != image {
			t.Errorf("safety violation: a merge has changed the etcd from %v to %v", image, got)
		}
	})
}

// writeStableKeys writes keys that are never overwritten; every tenth expires tomorrow.
func (c *cluster) writeStableKeys(n int) map[string]client.Record {
	c.t.Helper()
	kv := c.open()
	defer kv.Close()
	tomorrow := time.UnixMilli(time.Now().Add(24 * time.Hour).UnixMilli())
	all := map[string]client.Record{}
	var ops []client.Op
	for i := range n {
		r := client.Record{Key: fmt.Appendf(nil, "still/%05d", i), Value: bytes.Repeat([]byte{byte(i)}, i%2_000)}
		var options []client.WriteOption
		if i%10 == 0 {
			r.Expiry = tomorrow
			options = append(options, client.ExpireAt(tomorrow))
		}
		all[string(r.Key)] = r
		ops = append(ops, client.PutOp(r.Key, r.Value, options...))
		if len(ops) < 100 && i+1 < n {
			continue
		}
		outcomes, err := kv.BatchWrite(c.t.Context(), ops...)
		for _, o := range outcomes {
			err = errors.Join(err, o.Err)
		}
		if err != nil {
			c.t.Fatal(err)
		}
		ops = nil
	}
	return all
}

// countUp writes other keys until it is stopped; then it returns the last number
// that it wrote.
func (c *cluster) countUp() (stop func() int) {
	c.t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	begun := make(chan struct{})
	kv := c.open()
	last := 0
	var wg sync.WaitGroup
	wg.Go(func() {
		defer kv.Close()
		for i := 0; ctx.Err() == nil; i++ {
			_, err := kv.Put(context.Background(), fmt.Appendf(nil, "count/%03d", i%500), fmt.Append(nil, i))
			if i == 0 {
				close(begun)
			}
			if err != nil {
				c.t.Errorf("write %d: %v", i, err)
				return
			}
			last = i
		}
	})
	<-begun
	return func() int {
		cancel()
		wg.Wait()
		return last
	}
}

// interruptedBackupLeavesNothing stops a slow backup as Ctrl-C does.
func (c *cluster) interruptedBackupLeavesNothing(dir string) {
	c.t.Helper()
	cmd := exec.Command(built(c.t, "miructl"), "backup", "create", dir, "--rate", "100KiB", "--endpoints", c.router.addr)
	var said bytes.Buffer
	cmd.Stderr = &said
	if err := cmd.Start(); err != nil {
		c.t.Fatal(err)
	}
	eventually(c.t, 10*time.Second, "the backup to begin", func() error {
		_, err := os.Stat(filepath.Join(dir, "part-000001"))
		return err
	})
	if err := cmd.Process.Signal(syscall.SIGINT); err != nil {
		c.t.Fatal(err)
	}
	_ = cmd.Wait() // its exit code counts
	if code := cmd.ProcessState.ExitCode(); code != 130 {
		c.t.Errorf("an interrupted backup ends with %d: %s", code, &said)
	}
	if _, err := os.Stat(dir); !errors.Is(err, os.ErrNotExist) {
		c.t.Errorf("an interrupted backup leaves %s: %v", dir, err)
	}
}

// corruptedCopy is a copy of a backup with one bit flipped in the middle of a file.
func corruptedCopy(t *testing.T, dir string) string {
	t.Helper()
	bad := filepath.Join(t.TempDir(), "bad")
	if err := os.CopyFS(bad, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(bad, "part-000001")
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	text[len(text)/2] ^= 1
	if err := os.WriteFile(file, text, 0o600); err != nil {
		t.Fatal(err)
	}
	return bad
}

// refuses expects a command to fail with the given exit code and text.
func (c *cluster) refuses(code int, word string, args ...string) {
	c.t.Helper()
	got := miructl(c.t, "", c.router.addr, args...)
	if got.code != code || !bytes.Contains([]byte(got.err), []byte(word)) {
		c.t.Errorf("miructl %q ends with %d and says %s, want %d and %q", args, got.code, got.err, code, word)
	}
}

// allRecords returns all records of the cluster.
func (c *cluster) allRecords() map[string]client.Record {
	c.t.Helper()
	kv := c.open()
	defer kv.Close()
	all := map[string]client.Record{}
	for r, err := range kv.Scan(c.t.Context(), client.Range{WithTypes: true}) {
		if err != nil {
			c.t.Fatal(err)
		}
		all[string(r.Key)] = r
	}
	return all
}
