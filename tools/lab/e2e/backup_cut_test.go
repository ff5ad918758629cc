package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/miruvor/miruvor/router/client"
)

const sequentialWriters = 2

// Backups run under transfers without tags and under writers that count up through many keys. A
// shard splits during the first, and a store is killed during the second. Each is of one moment.
// Then cuts without a break must let a split and a move end.
func TestEndToEndABackupUnderLoadIsOfOneMoment(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	from, to := startCluster(t, 3, 4, "--max-replicas=16"), startCluster(t, 1, 3, fewReplicas)
	from.writeBallast()
	acknowledged, stop := from.keepTransferringAndCounting()
	defer stop()
	for _, during := range []struct {
		event  func()
		warned string
	}{
		{func() { from.split(from.shardList()[0].ID, time.Minute) }, ""},
		{func() {
			victim := from.stores[max(0, from.storeWithPins())]
			victim.kill()
			victim.start()
		}, "starts over"},
	} {
		dir, before := filepath.Join(t.TempDir(), "b"), acknowledged()
		if warnings := from.backUpAround(dir, during.event); !strings.Contains(warnings, during.warned) || (during.warned == "" && warnings != "") {
			t.Errorf("the backup warned %q, want %q", warnings, during.warned)
		}
		to.ctl("backup", "restore", dir, "--merge", "--existing", "overwrite", "--yes")
		checkOneMoment(t, to.allRecords(), before)
	}
	if store := from.storeWithPins(); store >= 0 {
		t.Errorf("store %d holds pins after the backups", store+1)
	}
	from.splitAndMoveBesideCuts(stop)
}

// splitAndMoveBesideCuts makes cuts as fast as the shards allow. They take the drains that a split needs under
// transactions (X11), and each pauses the log that a move changes.
func (c *cluster) splitAndMoveBesideCuts(stopTransactions func()) {
	ctx, stop := context.WithCancel(c.t.Context())
	kv := c.open()
	defer kv.Close()
	var cutting sync.WaitGroup
	defer cutting.Wait()
	defer stop()
	var cuts atomic.Int64
	cutting.Go(func() {
		for ctx.Err() == nil {
			if cut, err := kv.CreateHeldCut(ctx); err == nil {
				cuts.Add(1)
				_ = kv.ReleaseCut(ctx, cut.Token)
			}
		}
	})
	awaitCut := func() {
		before := cuts.Load()
		eventually(c.t, 2*time.Minute, "a cut", func() error {
			if cuts.Load() == before {
				return fmt.Errorf("none has followed the first %d", before)
			}
			return nil
		})
	}
	awaitCut()
	began := time.Now()
	c.split(c.shardList()[0].ID, 2*time.Minute)
	c.t.Logf("the split has ended after %v and %d cuts", time.Since(began), cuts.Load())
	awaitCut()
	stopTransactions()
	c.rebuildLeader(c.shardList()[0].ID)
	c.t.Logf("the move has ended after %v and %d cuts", time.Since(began), cuts.Load())
	awaitCut()
}

// rebuildLeader has the steps of a move in a cluster without a spare store: a leader hands over and leaves, and a
// learner gets a snapshot and becomes a voter.
func (c *cluster) rebuildLeader(id uint64) {
	var removed replica
	eventually(c.t, 2*time.Minute, "a new replica in place of the leader", func() error {
		shards := c.shardList()
		s := shards[slices.IndexFunc(shards, func(s shard) bool { return s.ID == id })]
		if i := slices.IndexFunc(s.Replicas, func(r replica) bool { return r.Leads }); i >= 0 && removed.Peer == "" {
			removed = s.Replicas[i]
		}
		if slices.ContainsFunc(s.Replicas, func(r replica) bool { return r.Peer == removed.Peer }) {
			return fmt.Errorf("%+v", miructl(c.t, "", c.pd.addr, "shard", "remove-replica", fmt.Sprint(id), "--from", fmt.Sprint(removed.Store), "--wait"))
		}
		if removed.Peer == "" || len(s.Replicas) < 3 || slices.ContainsFunc(s.Replicas, func(r replica) bool { return r.Role != "voter" }) {
			return fmt.Errorf("%+v", s.Replicas)
		}
		return nil
	})
}

// writeBallast writes keys that sort between the halves of the accounts. They exceed what a router
// and its client buffer, so a backup that is held up has not read all of its cut.
func (c *cluster) writeBallast() {
	c.t.Helper()
	kv := c.open()
	defer kv.Close()
	for i := range 200 {
		if _, err := kv.Put(c.t.Context(), fmt.Appendf(nil, "account/1~%03d", i), make([]byte, 200<<10)); err != nil {
			c.t.Fatal(err)
		}
	}
}

// keepTransferringAndCounting runs until stop. Writer w puts 1, 2, 3... into its keys in turn, each
// after the last was acknowledged. acknowledged returns the least of their last numbers.
func (c *cluster) keepTransferringAndCounting() (acknowledged func() int64, stop func()) {
	ctx, cancel := context.WithCancel(c.t.Context())
	kv := c.open()
	var callers sync.WaitGroup
	for range 4 {
		callers.Go(func() {
			for ctx.Err() == nil { // one that fails has moved all or nothing
				_ = grpcTeller{kv}.transfer(ctx, accountKey(rand.N(bankAccounts)), accountKey(rand.N(bankAccounts)))
			}
		})
	}
	var last [sequentialWriters]atomic.Int64
	for w := range last {
		callers.Go(func() {
			for n := int64(1); ctx.Err() == nil; n++ {
				if _, err := kv.Put(ctx, []byte(countKey(w, n)), fmt.Append(nil, n)); err == nil {
					last[w].Store(n)
				} else if ctx.Err() == nil {
					c.t.Errorf("write %d of writer %d: %v", n, w, err)
					return
				}
			}
		})
	}
	acknowledged = func() int64 { return min(last[0].Load(), last[1].Load()) }
	eventually(c.t, time.Minute, "a write to each key", func() error {
		if n := acknowledged(); n < countKeys {
			return fmt.Errorf("%d writes", n)
		}
		return nil
	})
	return acknowledged, func() {
		cancel()
		callers.Wait()
		kv.Close()
	}
}

const countKeys = 32

func countKey(writer int, n int64) string { return fmt.Sprintf("count/%d/%d", writer, n%countKeys) }

// backUpAround makes a backup that stands at its first keys while event runs, and returns its warnings.
func (c *cluster) backUpAround(dir string, event func()) string {
	c.t.Helper()
	cmd := exec.CommandContext(c.t.Context(), built(c.t, "miructl"),
		"backup", "create", dir, "--cut=require", "--rate=32MiB", "-o", "json", "--endpoints", c.pd.addr)
	var out, warnings bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &warnings
	if err := cmd.Start(); err != nil {
		c.t.Fatal(err)
	}
	eventually(c.t, time.Minute, "the backup to begin", func() error {
		_, err := os.Stat(filepath.Join(dir, "part-000001"))
		return err
	})
	_ = cmd.Process.Signal(syscall.SIGSTOP)
	event()
	_ = cmd.Process.Signal(syscall.SIGCONT)
	var made struct {
		Kind string
		Cut  struct {
			PauseMs int `json:"pause_ms"`
		}
	}
	if err := cmd.Wait(); err != nil || json.Unmarshal(out.Bytes(), &made) != nil || made.Kind != "cut" {
		c.t.Fatalf("the backup ended with %v: %s%s", err, &out, &warnings)
	}
	c.t.Logf("writes paused for %d ms", made.Cut.PauseMs)
	return warnings.String()
}

// storeWithPins returns the index of a store that holds a part of a cut, or -1.
func (c *cluster) storeWithPins() int {
	return slices.IndexFunc(c.stores, func(s *process) bool { return s.metric(c.t, "miruvor_store_pins", "") > 0 })
}

// checkOneMoment expects the constant sum, and of each writer a prefix that has at least so many writes.
func checkOneMoment(t *testing.T, records map[string]client.Record, atLeast int64) {
	t.Helper()
	number := func(key string) int64 {
		n, _ := strconv.ParseInt(string(records[key].Value), 10, 64) // an absent account has 0
		return n
	}
	var sum, moved int64
	for i := range bankAccounts {
		sum += number(accountKey(i))
		moved += max(0, number(accountKey(i)))
	}
	if sum != 0 || moved == 0 {
		t.Errorf("safety violation: the balances add up to %d, the positive ones to %d", sum, moved)
	}
	for w := range sequentialWriters {
		var numbers []int64
		for n := range int64(countKeys) {
			numbers = append(numbers, number(countKey(w, n)))
		}
		if newest := slices.Max(numbers); newest < atLeast || slices.Min(numbers) != newest-countKeys+1 {
			t.Errorf("safety violation: writer %d has %v, which are not its last writes up to at least %d", w, numbers, atLeast)
		}
	}
}

// During an upgrade, a backup is of one moment throughout.
func TestTwoReleasesAndACut(t *testing.T) {
	c, oldBin := planCluster(t, 1, 2, fewReplicas), releasedBin(t)
	for _, p := range c.all() {
		p.install(oldBin)
	}
	c.begin()
	c.ctl("kv", "put", "key", "value")
	for _, p := range []*process{c.router, c.stores[0], c.pd} {
		c.ctl("backup", "create", "--cut=require", filepath.Join(t.TempDir(), "b"))
		p.stop()
		p.install(built(t, ""))
		p.start()
		c.awaitHealthy()
	}
}
