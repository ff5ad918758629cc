package e2e

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"golang.org/x/sys/unix"

	"github.com/miruvor/miruvor/tools/internal/launch"
)

// startTimeout is how long a daemon may take to find out that it cannot start.
const startTimeout = 30 * time.Second

func itoa(n int) string { return strconv.Itoa(n) }

// A daemon that cannot start prints cause and remedy and exits with code 1. The running
// cluster is not affected.
func TestEndToEndFailedStartsAreExplained(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, 4)
	input := smallInput(t, 500)
	c.beginLoad(input).wait()

	t.Run("two nodes on one data directory", func(t *testing.T) {
		second := c.anotherStore(t, c.stores[0].dataDir)
		expectText(t, second.refuses(startTimeout), "in use", c.stores[0].dataDir, itoa(c.stores[0].child.Pid()), "stop it, or give this node a directory of its own")
	})
	t.Run("two placement drivers on one data directory", func(t *testing.T) {
		expectText(t, c.anotherPD(t, c.pd.dataDir).refuses(startTimeout), c.pd.dataDir, "in use", "--data-dir")
	})
	t.Run("ports taken", func(t *testing.T) { c.portsTaken(t) })

	c.awaitHealthy()
	c.verify(input)
}

// anotherStore plans one more store.
func (c *cluster) anotherStore(t *testing.T, dataDir string) *process {
	t.Helper()
	s := newStore(t, "another store", dataDir, tmpfsDir(t), c.pd.addr)
	s.spec.Log = filepath.Join(t.TempDir(), "log")
	return s
}

func (c *cluster) anotherPD(t *testing.T, dataDir string) *process {
	t.Helper()
	p := newDriver(t, "another placement driver", launch.Daemon{DataDir: dataDir, InitialStores: 1, Shards: 1})
	p.spec.Log = filepath.Join(t.TempDir(), "log")
	return p
}

// replaceFlag gives the process another value of a flag.
func (p *process) replaceFlag(flag, value string) {
	for i, arg := range p.spec.Args {
		if strings.HasPrefix(arg, flag+"=") {
			p.spec.Args[i] = flag + "=" + value
		}
	}
}

func expectText(t *testing.T, said string, want ...string) {
	t.Helper()
	for _, w := range want {
		if !strings.Contains(said, w) {
			t.Errorf("does not say %q: %s", w, said)
		}
	}
}

func (c *cluster) portsTaken(t *testing.T) {
	router := newRouter(t, filepath.Join(t.TempDir(), "router"), c.pd.addr)
	holder := c.stores[0]
	for _, p := range []*process{c.anotherStore(t, t.TempDir()), c.anotherPD(t, t.TempDir()), router} {
		for flag, addr := range map[string]string{"--addr": holder.addr, "--metrics-addr": holder.metrics} {
			before := p.spec.Args
			p.spec.Args = append([]string(nil), before...)
			p.replaceFlag(flag, addr)
			said := p.refuses(startTimeout)
			expectText(t, said, addr, "miruvor-kvnode", "pid "+itoa(holder.child.Pid()), flag)
			p.spec.Args = before
		}
	}
}

func (c *cluster) id() string {
	c.t.Helper()
	var s struct{ Cluster string }
	if err := c.queryJSON(&s, "cluster", "status"); err != nil {
		c.t.Fatal(err)
	}
	return s.Cluster
}

// A daemon stops with an error that names the full disk. The cluster's data is intact.
func TestEndToEndAFullDiskIsNamed(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, 1)
	for _, p := range []*process{c.anotherStore(t, smallDisk(t, 0)), c.anotherPD(t, smallDisk(t, 0))} {
		expectText(t, p.refuses(startTimeout), "full", p.dataDir, "make room")
	}
}

// A store without a ballast file waits on a disk that filled up while it was down. With free space it
// goes on with all its data.
func TestEndToEndAStoreStartsAgainWhenItsDiskHasRoom(t *testing.T) {
	t.Parallel()
	c := planCluster(t, 1, 1)
	s, disk := c.stores[0], smallDisk(t, 256<<20)
	s.replaceFlag("--data-dir", disk)
	c.begin()
	c.ctl("kv", "put", "k", "v")

	s.kill()
	hog := filepath.Join(disk, "hog")
	if err := os.WriteFile(hog, make([]byte, 512<<20), 0o600); !errors.Is(err, unix.ENOSPC) {
		t.Fatalf("the disk is not full: %v", err)
	}
	s.start()
	eventually(t, time.Minute, "the store to wait", func() error { return lacksText(fmt.Sprint(s.ready()), "the disk is full: "+disk) })
	if err := os.Remove(hog); err != nil {
		t.Fatal(err)
	}
	c.awaitHealthy()
	if got := c.ctl("kv", "get", "k"); got != "v\n" {
		t.Errorf("the key holds %q", got)
	}
}

// If the Raft log directory is too small or in use, the error names the flag to change.
func TestEndToEndABadRaftLogDirectoryIsReported(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, 1)
	s := c.anotherStore(t, t.TempDir())
	s.replaceFlag("--raft-log-dir", c.stores[0].logDir)
	expectText(t, s.refuses(startTimeout), "in use", c.stores[0].logDir, "--raft-log-dir")
	s.replaceFlag("--raft-log-dir", smallDisk(t, 16<<20))
	expectText(t, s.refuses(startTimeout), "too small for the raft log", "tmpfs", "--raft-log-dir")
}

// With raft.log=disk a tmpfs is refused. Without the flag, the store keeps its log beside its
// data.
func TestEndToEndADiskLogRefusesTmpfs(t *testing.T) {
	t.Parallel()
	c := planCluster(t, 1, 1)
	c.pd.spec.Args = append(c.pd.spec.Args, "--raft-log=disk")
	s := c.stores[0]
	c.pd.start()
	expectText(t, s.refuses(startTimeout), "raft.log=disk", s.logDir, "the tmpfs at /dev/shm", "--raft-log-dir")

	s.logBesideData()
	s.start()
	c.router.start()
	c.awaitHealthy()
}

// smallDisk mounts a tmpfs and fills all of it but some bytes.
func smallDisk(t *testing.T, free int) string {
	t.Helper()
	dir := t.TempDir()
	err := unix.Mount("tmpfs", dir, "tmpfs", 0, fmt.Sprintf("size=%d", 1<<20+free))
	if errors.Is(err, unix.EPERM) {
		t.Skip("needs root: it mounts a small file system")
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
	if err := os.WriteFile(filepath.Join(dir, "ballast"), make([]byte, 1<<20), 0o600); err != nil {
		t.Fatal(err)
	}
	return dir
}

// Without a placement driver a new store and a router wait and say so. When
// one appears they go on by themselves.
func TestEndToEndWithoutAPlacementDriverDaemonsWaitAndSaySo(t *testing.T) {
	t.Parallel()
	c := planCluster(t, 1, 1)
	c.stores[0].start()
	c.router.start()
	for p, want := range map[*process]string{c.stores[0]: "placement driver", c.router: "placement driver"} {
		eventually(t, startTimeout, p.spec.Name+" to say that it waits", func() error {
			page, err := get("http://" + p.metrics + "/readyz")
			if err != nil {
				return err
			}
			log, _ := os.ReadFile(p.spec.Log)
			if page.code != http.StatusServiceUnavailable || !strings.Contains(page.body, want) || !strings.Contains(string(log), c.pd.addr) {
				return fmt.Errorf("%d %s, and in its log:\n%s", page.code, page.body, log)
			}
			t.Logf("%s: %s", p.spec.Name, strings.TrimSpace(page.body))
			return nil
		})
	}
	badRequest{code: 5, says: []string{"placement driver"}}.check(t, miructl(t, "", c.router.addr, "cluster", "status"))
	badRequest{code: 5, says: []string{"placement driver"}}.check(t, miructl(t, "", c.router.addr, "kv", "put", "k", "v"))
	c.pd.start()
	c.awaitHealthy()
	c.ctl("kv", "put", "k", "v")
}

// Data of a newer format is left untouched, and the error names the format.
func TestEndToEndANewerFormatIsRefusedByName(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, 2)
	c.ctl("kv", "put", "k", "v")
	s := c.stores[0]

	s.kill()
	restore := newerLog(t, s.logDir)
	expectText(t, s.refuses(startTimeout), "newer version", s.logDir, "format 99", "format 1")
	restore()
	s.start()
	c.awaitHealthy()
	if got := c.ctl("kv", "get", "k"); got != "v\n" {
		t.Errorf("the key holds %q", got)
	}

	// The placement driver keeps running, because a peer may be newer. It does not lead.
	c.setFormat("99")
	c.pd.kill()
	c.pd.start()
	eventually(t, startTimeout, "the placement driver to say why it does not lead", func() error {
		page, err := get("http://" + c.pd.metrics + "/readyz")
		if err == nil && (page.code != http.StatusServiceUnavailable || !strings.Contains(page.body, "the cluster is at level 99; install a release")) {
			err = fmt.Errorf("%d %s", page.code, page.body)
		}
		return err
	})
	c.ctl("kv", "put", "k", "w") // writes do not need a placement driver
}

// newerLog raises the format number in the files of a Raft log, keeping the header layout. The
// returned function undoes that.
func newerLog(t *testing.T, dir string) (restore func()) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, "*"))
	if err != nil || len(files) == 0 {
		t.Fatalf("no log in %s: %v", dir, err)
	}
	const formatAt, sumAt = 8, 248
	before := map[string][]byte{}
	for _, file := range files {
		page := make([]byte, sumAt+4)
		f, err := os.OpenFile(file, os.O_RDWR, 0)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := f.ReadAt(page, 0); err != nil {
			t.Fatal(err)
		}
		before[file] = append([]byte(nil), page...)
		binary.LittleEndian.PutUint32(page[formatAt:], 99)
		binary.LittleEndian.PutUint32(page[sumAt:], crc32.Checksum(page[:sumAt], crc32.MakeTable(crc32.Castagnoli)))
		if _, err := f.WriteAt(page, 0); err != nil {
			t.Fatal(err)
		}
		f.Close()
	}
	return func() {
		for file, page := range before {
			f, err := os.OpenFile(file, os.O_WRONLY, 0)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := f.WriteAt(page, 0); err != nil {
				t.Fatal(err)
			}
			f.Close()
		}
	}
}

// setFormat changes the format of the records in etcd.
func (c *cluster) setFormat(format string) {
	c.t.Helper()
	var etcd string
	for _, arg := range c.pd.spec.Args {
		if addr, ok := strings.CutPrefix(arg, "--etcd-client-addr="); ok {
			etcd = addr
		}
	}
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{etcd}, Logger: zap.NewNop()})
	expectNoError(c.t, err)
	defer client.Close()
	ctx, cancel := context.WithTimeout(c.t.Context(), startTimeout)
	defer cancel()
	_, err = client.Put(ctx, "/miruvor/format", format)
	expectNoError(c.t, err)
}
