package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/miruvor/miruvor/internal/disk/diskspace"
	"github.com/miruvor/miruvor/tools/internal/proc"
)

func TestEndToEndARemovedRaftLogIsReportedUntilItIsWrittenAgain(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, 1, "--workers=1")
	s := c.stores[0]
	c.ctl("kv", "put", "k", "v")
	// A link that leads nowhere takes the directory's place, so that the store cannot make a new one.
	blocker := s.logDir + ".blocker"
	if err := os.Symlink("nowhere", blocker); err != nil {
		t.Fatal(err)
	}
	if err := unix.Renameat2(unix.AT_FDCWD, blocker, unix.AT_FDCWD, s.logDir, unix.RENAME_EXCHANGE); err != nil {
		t.Fatal(err)
	}
	if err := os.RemoveAll(blocker); err != nil {
		t.Fatal(err)
	}
	c.reportsProblem(s, "log_missing", "its Raft log is gone: files in "+s.logDir)

	if err := os.Remove(s.logDir); err != nil {
		t.Fatal(err)
	}
	eventually(t, time.Minute, "the store to write its log again", func() error {
		return lacksText(proc.Tail(s.spec.Log, 100), "the Raft log is complete again")
	})
	c.awaitHealthy()
	s.kill()
	s.start()
	c.awaitHealthy()
	c.stillHolds("k", "v")
	if logged := proc.Tail(s.spec.Log, 200); strings.Contains(logged, "log lost") {
		t.Errorf("the restart has not found the log:\n%s", logged)
	}
}

func TestEndToEndAFullRaftLogIsReported(t *testing.T) {
	t.Parallel()
	c := planCluster(t, 1, 1, "--log-retain-bytes=8388608")
	s, disk := c.stores[0], smallDisk(t, 170<<20)
	s.replaceFlag("--raft-log-dir", disk)
	c.begin()

	free := occupyDisk(t, disk, 0)
	c.reportsProblem(s, "log_space_low", disk)
	eventually(t, time.Minute, "a write to hit the full log", func() error {
		miructl(t, "", c.router.addr, "kv", "put", "k", strings.Repeat("v", 64<<10), "--timeout=500ms")
		return lacksText(proc.Tail(s.spec.Log, 100), "log_full")
	})
	c.reportsProblem(s, "log_full", "its replicas accept no writes")

	free()
	c.awaitHealthy()
	c.ctl("kv", "put", "k", "v")
}

func TestEndToEndAFillingDiskRefusesWritesAndThenStopsTheStore(t *testing.T) {
	t.Parallel()
	c := planCluster(t, 1, 1)
	s, disk := c.stores[0], smallDisk(t, 256<<20)
	s.replaceFlag("--data-dir", disk)
	c.begin()
	c.ctl("kv", "put", "k", "v")

	freeFirst := occupyDisk(t, disk, 100<<20)
	c.reportsProblem(s, "disk_low", disk)
	eventually(t, time.Minute, "a refusal that names the disk", func() error {
		return lacksText(miructl(t, "", c.router.addr, "kv", "put", "k", "w", "--timeout=1s").err, "the disk of store 1 is almost full")
	})
	c.stillHolds("k", "v")

	freeRest := occupyDisk(t, disk, 1<<20)
	s.stopsForAFullDisk(disk)
	c.healthNames("it last reported: ")

	freeFirst()
	freeRest()
	s.start()
	c.awaitHealthy()
	c.stillHolds("k", "v")
}

func TestEndToEndStoresWhoseDisksAreAllFullAreReady(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := planCluster(t, 3, 2)
	var disks []string
	for i, s := range c.stores {
		disks = append(disks, smallDisk(t, 256<<20))
		s.replaceFlag("--data-dir", disks[i])
	}
	c.begin()
	c.ctl("kv", "put", "k", "v")

	occupyDisk(t, disks[0], 100<<20)
	c.stores[0].awaitUnready("almost full")
	for _, disk := range disks[1:] {
		occupyDisk(t, disk, 100<<20)
		c.healthNames(disk)
	}
	c.storesServe()

	c.ctl("store", "ok-to-stop", "3", "--wait=1m")
	c.stores[2].stop()
	c.stores[2].start()
	c.storesServe()
	c.stillHolds("k", "v")
}

func TestEndToEndAFillingDiskStopsAPlacementDriver(t *testing.T) {
	t.Parallel()
	c := planCluster(t, 1, 1)
	disk := smallDisk(t, 200<<20)
	c.pd.replaceFlag("--data-dir", disk)
	c.pd.start()
	c.healthNames("is almost full: " + disk)
	occupyDisk(t, disk, 4<<20)
	c.pd.stopsForAFullDisk(disk)
}

func TestEndToEndAStoreChecksItsFlagsAgainstTheCluster(t *testing.T) {
	t.Parallel()
	c := planCluster(t, 1, 1, "--label=Zone=a")
	c.pd.spec.Args = append(c.pd.spec.Args, "--raft-log=disk")
	c.pd.start()
	c.healthNames("waiting for stores")
	s := c.stores[0]
	s.refuses(startTimeout) // its log would be in memory
	if list := c.storeList(); len(list) > 0 {
		t.Errorf("the refused store is registered: %+v", list)
	}

	s.logBesideData()
	s.start()
	c.healthNames("no rule reads the label Zone")
	eventually(t, time.Minute, "the store to warn", func() error { return lacksText(proc.Tail(s.spec.Log, 100), "label=Zone") })
}

// reportsProblem follows a problem to cluster health, the metric and the log.
func (c *cluster) reportsProblem(s *process, kind, text string) {
	c.t.Helper()
	c.healthNames(text)
	page, err := get("http://" + s.metrics + "/metrics")
	if err != nil {
		c.t.Fatal(err)
	}
	expectText(c.t, page.body, `miruvor_store_problem{kind="`+kind+`"} 1`)
	eventually(c.t, time.Minute, "exactly one log line", func() error {
		if n := strings.Count(proc.Tail(s.spec.Log, 100), kind); n != 1 {
			return fmt.Errorf("%d lines name %s", n, kind)
		}
		return nil
	})
}

// healthNames waits until cluster health asks for action and contains the text.
func (c *cluster) healthNames(text string) {
	c.t.Helper()
	eventually(c.t, time.Minute, "cluster health to report it", func() error {
		got := miructl(c.t, "", c.pd.addr, "cluster", "health")
		if got.code != 6 {
			return fmt.Errorf("%+v", got)
		}
		return lacksText(got.out, text)
	})
}

func (p *process) stopsForAFullDisk(dir string) {
	p.t.Helper()
	eventually(p.t, time.Minute, p.spec.Name+" to stop", func() error {
		how, _ := p.child.Ended()
		return lacksText(how, "exit status 1")
	})
	expectText(p.t, proc.Tail(p.spec.Log, 1), "the disk is full", dir, "make room")
}

func lacksText(text, part string) error {
	if !strings.Contains(text, part) {
		return fmt.Errorf("%q is not in %q", part, text)
	}
	return nil
}

// occupyDisk fills a file system until only that many bytes are left.
func occupyDisk(t *testing.T, dir string, left uint64) (free func()) {
	t.Helper()
	f, err := os.Create(filepath.Join(dir, fmt.Sprint("filler-", left)))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for chunk := make([]byte, 256<<10); !errors.Is(err, unix.ENOSPC); {
		if space, _ := diskspace.Of(dir); space.FreeBytes <= left {
			break
		}
		if _, err = f.Write(chunk); err != nil && !errors.Is(err, unix.ENOSPC) {
			t.Fatal(err)
		}
	}
	return func() { os.Remove(f.Name()) }
}

func (c *cluster) stillHolds(key, value string) {
	c.t.Helper()
	if got := c.ctl("kv", "scan"); !strings.Contains(got, key+"\t"+value+"\n") {
		c.t.Errorf("safety violation: %s=%s is not in %q", key, value, got)
	}
}
