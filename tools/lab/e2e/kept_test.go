package e2e

import (
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/tlstest"
	"github.com/miruvor/miruvor/router/client"
)

// The leader returns from a snapshot, and recovers the shards with a store that was away.
func TestEndToEndTheRunbookRestoresTheWritesOfAKeptCopy(t *testing.T) {
	const keys = 100
	c, _ := planProtectedStores(t, tlstest.NewAuthority(t), 3)
	c.begin()
	c.run("namespace create shop")
	c.save("ann", "user add ann --role monitor --role readwrite --generate-password")
	const asAnn = " --user ann --password-file @ann"
	c.expect("kv put before v"+asAnn, 0, "")
	c.leadAllFrom(1)
	c.stores[2].kill()
	c.loseWritesBySnapshots(c.stores[:1], func() {
		c.loadNumbered(keys)
		c.run("kv put cart apple --namespace shop", "kv put before changed")
	})

	copies := c.startStore2AfterRecovery(2)
	c.healthNames("store 2 keeps 2 copies of shards 1 and 2")
	c.expect("kv get k00000", 6, "")
	c.expect("kept ls"+asAnn, 0, "generation 2 began with only")
	c.expect("kept backup 2 "+copies[0]+" @refused"+asAnn, 3, "needs the role admin")
	c.expect("kept discard --yes 2 "+copies[0]+asAnn, 3, "needs the role admin")
	c.expect("kept discard 2 "+copies[0], 2, "not confirmed")
	c.expect("kept discard --yes 1 "+copies[0], 3, "no kept copy")
	var output string
	for _, name := range copies {
		for _, step := range parseRunbook(deployed(t, "../docs/operations/kept-copies.md"), "Get the writes back") {
			command := step.command
			line := strings.NewReplacer("miructl", "", "shard-1.1", name, "/backups/kept", "@"+name).Replace(command)
			got := miructl(t, "discard on store 2\n", c.router.addr, c.words(line)...)
			if got.code != 0 {
				t.Fatalf("%s: %+v", command, got)
			}
			output += got.out
		}
	}
	t.Log(output)
	expectText(t, output, "before") // as a key that differs
	c.run("unhalt")
	c.awaitHealthy()
	c.expectNumbered(keys + 1)
	c.expect("kv get cart --namespace shop", 0, "apple")
}

// Two stores return from snapshots. The intact one refuses them at first, and health names the remedy.
func TestEndToEndAKeptCopyHasEveryKindOfKey(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := startCluster(t, 3, 1, fewReplicas)
	c.leadAllFrom(1)
	var written string
	c.loseWritesBySnapshots([]*process{c.stores[0], c.stores[2]}, func() {
		c.writeCollections("first")
		conn := redistest.Dial(t, c.router.redis)
		defer conn.Close()
		expectText(t, conn.Do("set", "largest", strings.Repeat("v", 4<<20), "ex", "100000"), "OK")
		expectText(t, conn.Do("hexpire", samplePrefix+"first/300hash", "100000", "fields", "1", "field7"), "1")
		for i := range 12 { // a list of several pages
			conn.Do("rpush", "paged", strings.Repeat(fmt.Sprint(i%10), 300<<10))
		}
		since := time.Now()
		eventually(t, time.Minute, "store 2 to record the syncs of the others", func() error {
			conn.Do("incr", "counter")
			if info, err := os.Stat(filepath.Join(c.stores[1].dataDir, "witnessed")); err != nil || info.ModTime().Before(since) {
				return fmt.Errorf("not yet: %v", err)
			}
			return nil
		})
		written = c.allValues()
	})
	c.awaitRecoveryWithoutStore2(1)
	c.stores[1].start()
	c.healthNames("delete only its file witnessed")
	c.stores[1].stop()
	c.startStore2AfterRecovery(1)
	killAll(c.stores[1], c.pd)
	c.stores[1].start()
	c.pd.start()
	name, dir := c.awaitKeptOnStore2(1)[0], t.TempDir()
	metrics, _ := get("http://" + c.pd.metrics + "/metrics")
	expectText(t, metrics.body, "miruvor_pd_kept_copies 1")

	c.ctl("kept", "backup", "2", name, dir)
	c.ctl("backup", "restore", dir, "--allow-incomplete")
	if restored := c.allValues(); restored != written {
		t.Errorf("restored:\n%s\nwritten:\n%s", restored, written)
	}
}

func TestEndToEndAKeptCopyOutlastsAForcedRecoveryAndADamagedBlock(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	const keys = 5000
	c, marker := console{startFastCluster(t, 3, 1, fewReplicas), t.TempDir()}, rand.Text()+rand.Text()+rand.Text()
	c.leadAllFrom(2)
	c.loseWritesBySnapshots([]*process{c.stores[0], c.stores[2]}, func() {
		c.loadNumbered(keys)
		c.ctl("kv", "put", "k02500", marker)
	})
	c.healthNames("store 2 led last")
	c.ctl("shard", "recover", "1", "--commit", "--confirm", "lose writes of shard 1")
	name := c.startStore2AfterRecovery(1)[0]
	c.stores[1].stop()
	c.stores[1].flipBitOf(marker)
	c.stores[1].start()

	c.expect("kept backup 2 "+name+" @saved", 7, `data is left out at or behind key "k0`)
	c.expect("backup restore @saved", 7, "lacks the unreadable parts")
	c.run("kv get k00000", "kv get k04999", "kept discard --yes 2 "+name)
	if found := strings.Count(c.ctl("kv", "scan"), "\tv\n"); found < keys*3/4 {
		t.Errorf("one damaged block has cost %d keys", keys-found)
	}
}

func (c *cluster) leadAllFrom(store uint64) {
	c.t.Helper()
	c.ctl("halt")
	eventually(c.t, time.Minute, "the store to lead, and the others to follow", func() error {
		// A halt lets an operation that has begun finish, which can move a leader away.
		var ops struct{ Running []struct{ Number uint64 } }
		if err := c.queryJSON(&ops, "op", "ls"); err != nil || len(ops.Running) > 0 {
			return fmt.Errorf("operations: %+v, %v", ops, err)
		}
		for _, s := range c.shardList() {
			if s.LeaderStore != store {
				return fmt.Errorf("shard %d: %v", s.ID, c.queryJSON(new(any), "shard", "transfer-leader", fmt.Sprint(s.ID), "--to", fmt.Sprint(store)))
			}
			if r := s.Replicas; r[0].Applied != r[1].Applied || r[1].Applied != r[2].Applied {
				return fmt.Errorf("%+v", s)
			}
		}
		return nil
	})
}

// loseWritesBySnapshots takes snapshots of stores, writes, and cuts the power. Stores 1 and 3 then start
// without those writes, and the intact store 2 stays down. No witness refuses the snapshots,
// because the placement driver was down during the writes.
func (c *cluster) loseWritesBySnapshots(restored []*process, write func()) {
	c.t.Helper()
	intact, shards := c.stores[1], len(c.shardList())
	c.pd.kill()
	var restores []func()
	for _, s := range restored {
		signal(s, syscall.SIGSTOP)
	}
	for _, s := range restored {
		restores = append(restores, s.copyDataDir())
	}
	for _, s := range restored {
		signal(s, syscall.SIGCONT)
	}
	write()
	eventually(c.t, time.Minute, "store 2 to have heard all from its leader", func() error {
		metrics, _ := get("http://" + intact.metrics + "/metrics")
		return lacksText(metrics.body, fmt.Sprintf("\nmiruvor_store_sleeping_replicas %d\n", shards))
	})
	killAll(append([]*process{intact}, restored...)...)
	for _, restore := range restores {
		restore()
	}
	for _, s := range c.stores {
		os.RemoveAll(s.logDir)
	}
	c.pd.start()
	c.stores[0].start()
	c.stores[2].start()
}

func (c *cluster) awaitRecoveryWithoutStore2(shards int) {
	c.t.Helper()
	eventually(c.t, time.Minute, "the recovery without store 2", func() error {
		if s, err := c.status(); err != nil || s.ShardsWithLeader < shards {
			return fmt.Errorf("%+v, %v", s, err)
		}
		return nil
	})
}

// startStore2AfterRecovery starts the store without its memory of the others' syncs, so that it accepts
// them. It returns the names of the copies that the store then keeps.
func (c *cluster) startStore2AfterRecovery(shards int) []string {
	c.t.Helper()
	c.awaitRecoveryWithoutStore2(shards)
	os.Remove(filepath.Join(c.stores[1].dataDir, "witnessed"))
	c.stores[1].start()
	return c.awaitKeptOnStore2(shards)
}

// awaitKeptOnStore2 waits until the store has fresh replicas beside its kept copies, and returns their names.
func (c *cluster) awaitKeptOnStore2(copies int) (names []string) {
	c.t.Helper()
	c.healthNames("miructl kept backup 2")
	var list struct{ Copies []struct{ Name string } }
	eventually(c.t, time.Minute, "kept copies and whole shards", func() error {
		s, _ := c.status()
		if err := c.queryJSON(&list, "kept", "ls"); err != nil || len(list.Copies) != copies || s.ShardsFullyReplicated != copies {
			return fmt.Errorf("%+v, %+v, %v", list, s, err)
		}
		return nil
	})
	for _, kept := range list.Copies {
		names = append(names, kept.Name)
	}
	return names
}

// allValues has a line for each key, with its expiry and a checksum of its value or elements.
func (c *cluster) allValues() string {
	c.t.Helper()
	kv := c.open()
	defer kv.Close()
	var lines strings.Builder
	for r, err := range kv.Scan(c.t.Context(), client.Range{WithTypes: true}) {
		if err != nil {
			c.t.Fatal(err)
		}
		fmt.Fprintf(&lines, "%q %v %x\n", r.Key, r.Expiry, sha256.Sum256(c.withElements(kv, r).Value))
	}
	return lines.String()
}
