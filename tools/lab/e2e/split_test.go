package e2e

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/router/client"
)

// One shard becomes four, and namespaces are isolated, while clients count, write, read and scan. None sees
// an error, and records keep their versions and expiries. Backups of before and after hold the same records.
func TestEndToEndClientsDoNotNoticeSplits(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := startCluster(t, 3, 1, "--max-replicas=24")
	c.writeSamples("before")
	c.writeLaterSamples("before")
	want := c.samples()
	kv := c.open()
	defer kv.Close()
	load := c.beginVerifiedLoad()
	stopCounting := c.keepCounting(kv)

	c.splitAll()
	c.splitAll()
	if n := len(c.shardList()); n != 4 {
		t.Fatalf("there are %d shards, want 4", n)
	}
	c.isolateNamespaces(kv)
	stopCounting()
	load.finish()
	c.expectOnEveryReplica(want)
	c.writeLaterSamples("after")
	want = c.addSamples(want, "after")

	backup := filepath.Join(t.TempDir(), "backup")
	c.ctl("backup", "create", backup)
	killAll(c.all()...)
	c.startAgain()
	c.expectSamples(want)
	c.deleteSamples("")
	c.ctl("backup", "restore", backup, "--merge")
	c.expectRestored(want)
}

// A scan and a Redis cursor that began before a split return every key once, and a key that was
// to expire does so in its child.
func TestEndToEndScansAndExpiriesGoOnAcrossASplit(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, 1, fewReplicas)
	input := smallInput(t, 3000)
	c.beginLoad(input).wait()
	kv, conn := c.open(), redistest.Dial(t, c.router.redis)
	defer kv.Close()
	defer conn.Close()
	if _, err := kv.Put(t.Context(), []byte("short-lived"), nil, client.TTL(3*time.Second)); err != nil {
		t.Fatal(err)
	}
	byCursor, cursor := scanStep(conn, "0")
	var byScan []string
	for r, err := range kv.Scan(t.Context(), client.Range{Prefix: []byte("record/")}) {
		if err != nil {
			t.Fatal(err)
		}
		byScan = append(byScan, string(r.Key))
		if len(byScan) == 1 {
			c.splitAll()
		}
	}
	for cursor != "0" {
		var more []string
		more, cursor = scanStep(conn, cursor)
		byCursor = append(byCursor, more...)
	}
	slices.Sort(byCursor)
	if len(byScan) != input.lines || !slices.Equal(byScan, byCursor) {
		t.Errorf("safety violation: of %d keys the scan returned %d and the cursor %d", input.lines, len(byScan), len(byCursor))
	}
	eventually(t, time.Minute, "the key to expire", func() error {
		conn.Send("dbsize\r\n")
		return lacksText(conn.Answer(), fmt.Sprintf(":%d\r\n", input.lines))
	})
	c.verify(input)
}

// scanStep sends one SCAN for the keys of smallInput.
func scanStep(conn *redistest.Conn, cursor string) (keys []string, next string) {
	conn.Send("scan " + cursor + " match record/* count 500\r\n")
	lines := strings.Split(conn.Answer(), "\r\n")
	for _, line := range lines {
		if strings.HasPrefix(line, "record/") {
			keys = append(keys, line)
		}
	}
	return keys, lines[2]
}

// splitAll splits every shard once, and waits until the children are fully replicated.
func (c *cluster) splitAll() {
	c.t.Helper()
	for _, s := range c.shardList() {
		c.split(s.ID, 2*time.Minute)
	}
	c.awaitReplicated()
}

// split waits until a shard has split. It asks again while another operation runs on the shard.
func (c *cluster) split(id uint64, within time.Duration) {
	c.t.Helper()
	eventually(c.t, within, fmt.Sprintf("shard %d to split", id), func() error {
		got := miructl(c.t, "", c.pd.addr, "shard", "split", fmt.Sprint(id), "--wait", "--yes")
		if slices.ContainsFunc(c.shardList(), func(s shard) bool { return s.ID == id }) {
			return fmt.Errorf("%s%s", got.out, got.err)
		}
		return nil
	})
}

// keepCounting increments counters without a pause until stop, which checks that each increment
// counted once.
func (c *cluster) keepCounting(kv *client.Client) (stop func()) {
	const callers = 4
	n := &count{}
	var stopped atomic.Bool
	for range callers {
		n.calling.Go(func() {
			for !stopped.Load() {
				tally := n.total.Add(1) % tallies
				sum, err := kv.Increment(context.Background(), tallyKey(tally), 1)
				n.note(tally, sum, err)
			}
		})
	}
	end := sync.OnceFunc(func() {
		stopped.Store(true)
		n.calling.Wait()
	})
	c.t.Cleanup(end)
	return func() {
		end()
		n.check(c.t, kv)
	}
}
