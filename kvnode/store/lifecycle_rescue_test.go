package store

import (
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/kvnode/localspace"
	"github.com/miruvor/miruvor/kvnode/quarantine"
	"github.com/miruvor/miruvor/kvnode/segment"
	"github.com/miruvor/miruvor/shard/engine/mem"
)

func TestCopiedLogsWaitForTheAdministrator(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newUnsyncedCluster(t)
		c.write(40)
		c.awaitSameApplied()
		engines := map[ident.StoreID]*mem.Engine{}
		for id := ident.StoreID(1); id <= 3; id++ {
			engines[id] = c.stop(id).MachineCrash(0)
			c.copyLog(id)
		}
		for id, e := range engines {
			if err := c.resumeOnly(id, e, segment.RefuseCopies); !strings.Contains(fmt.Sprint(err), "--copied-raft-log=use") {
				t.Fatalf("store %v: %v, want a refusal with the remedy", id, err)
			}
			file := c.logFiles(id)[0]
			c.must(os.Rename(file, file+".forgotten"))
			if err := c.resumeOnly(id, e, segment.UseCopies); !strings.Contains(fmt.Sprint(err), "it is missing") {
				t.Fatalf("store %v: %v, want a refusal of the incomplete copy", id, err)
			}
			c.must(os.Rename(file+".forgotten", file))
			c.must(c.resumeOnly(id, e, segment.UseCopies))
			c.start(id, e)
		}
		c.expect(40)
		if kept := c.quarantined(); len(kept) > 0 {
			t.Errorf("nothing was discarded, and the quarantine has %v", kept)
		}
	})
}

func TestALogCopiedAfterACleanStopNeedsNoFlag(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := newUnsyncedCluster(t)
		c.write(10)
		before := c.replicaIDs(1)
		e := c.end(1, (*Store).Close)
		c.copyLog(1)
		c.start(1, e.MachineCrash(0))
		if after := c.replicaIDs(1); after != before {
			t.Errorf("replica IDs %v became %v", before, after)
		}
	})
}

func TestDiscardedLogsAreQuarantined(t *testing.T) {
	for name, spoil := range map[string]func(*cluster, *mem.Engine) *mem.Engine{
		"copied": func(c *cluster, e *mem.Engine) *mem.Engine {
			c.copyLog(1)
			return e
		},
		"damaged": func(c *cluster, e *mem.Engine) *mem.Engine {
			c.must(os.Truncate(c.logFiles(1)[0], 100))
			return e
		},
		"of a suspect disk": func(c *cluster, e *mem.Engine) *mem.Engine {
			c.config = func(s *Config) { s.Suspect = errors.New("sequence 5 after 9") }
			return e
		},
		"of another data directory": func(c *cluster, _ *mem.Engine) *mem.Engine {
			e := mem.New(mem.Options{})
			local, err := localspace.Open(e, localspace.Start{OSBoot: c.osBoot, Random: rand.Uint64}) // uses up the boot of the files
			c.must(err)
			local.Close()
			return e
		},
		"of the boot that an old copy repeats": func(c *cluster, e *mem.Engine) *mem.Engine {
			old := e.Copy()
			c.must(c.resumeOnly(1, e, segment.DiscardCopies))
			return old
		},
		"of another data directory with the same boot": func(*cluster, *mem.Engine) *mem.Engine {
			return mem.New(mem.Options{})
		},
	} {
		t.Run(name, func(t *testing.T) {
			waittest.InVirtualTime(t, func(t *testing.T) {
				c := newUnsyncedCluster(t)
				c.write(10)
				e := spoil(c, c.stop(1).MachineCrash(0))
				want := c.concatenate(c.logFiles(1))
				c.must(c.resumeOnly(1, e, segment.DiscardCopies))
				if got := c.concatenate(c.quarantined()); got != want {
					t.Errorf("the quarantine has %d bytes that differ from the %d of the log", len(got), len(want))
				}
			})
		})
	}
}

// newUnsyncedCluster has its logs on disk, and its writes only there after a power cut.
func newUnsyncedCluster(t *testing.T) *cluster {
	return newClusterWith(t, 1, func(c *cluster) {
		c.disk = true
		c.config = func(s *Config) { s.Sync = SyncNever }
	})
}

func (c *cluster) awaitSameApplied() {
	c.eventually("all stores have applied the same entries", func() bool {
		applied := map[uint64]bool{}
		for _, s := range c.stores {
			applied[s.Report()[0].Applied] = true
		}
		return len(applied) == 1
	})
}

// resumeOnly is a boot that ends before its first message.
func (c *cluster) resumeOnly(id ident.StoreID, e *mem.Engine, copies segment.CopyPolicy) error {
	local, err := localspace.Open(e, localspace.Start{OSBoot: c.osBoot, Random: rand.Uint64})
	c.must(err)
	defer local.Close()
	boot := ident.Boot(local.Boot.Boot)
	segments, err := segment.Open(segment.Options{
		Path: filepath.Join(c.dir, fmt.Sprint(id)), Boot: boot, Workers: c.workers, BudgetBytes: c.budgetBytes,
		Owner: segment.Owner{Cluster: 7, Store: id}, Disk: true,
		Copies: copies, Quarantine: quarantine.In(c.dir, slog.New(slog.DiscardHandler)),
	})
	c.must(err)
	defer segments.Close()
	config := Config{
		Cluster: 7, Store: id, Boot: boot, Local: local, Engine: e, Network: c, Segments: segments, Workers: c.workers,
		Permit: func([]ident.StoreID) bool { return true }, Fault: c.must,
		BeforeCreate: func(ident.ShardID, uint32) error { return nil },
	}
	c.config(&config)
	s, err := Open(config)
	if err == nil {
		s.release()
	}
	return err
}

// copyLog gives the files of a log new inode numbers.
func (c *cluster) copyLog(id ident.StoreID) {
	dir := filepath.Join(c.dir, fmt.Sprint(id))
	c.must(os.Rename(dir, dir+".original"))
	c.must(os.CopyFS(dir, os.DirFS(dir+".original")))
}

func (c *cluster) logFiles(id ident.StoreID) []string { return c.segmentsIn(fmt.Sprint(id)) }

func (c *cluster) quarantined() []string { return c.segmentsIn("quarantine/raft-*") }

func (c *cluster) segmentsIn(dir string) []string {
	files, err := filepath.Glob(filepath.Join(c.dir, dir, "*.segment"))
	c.must(err)
	return files
}

func (c *cluster) concatenate(files []string) string {
	var all []byte
	for _, file := range files {
		data, err := os.ReadFile(file)
		c.must(err)
		all = append(all, data...)
	}
	return string(all)
}
