package e2e

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/testutil/slowtest"
	"github.com/miruvor/miruvor/tools/internal/proc"
)

// fewReplicas shortens the first start of a store, which creates column families ahead.
const fewReplicas = "--max-replicas=12"

// Data that earlier builds stored rises to the floor without a command, and is whole on every replica. It takes writes,
// and survives a restart, the raise to the newest level, a split and a crash.
func TestEndToEndStoredDataOpens(t *testing.T) {
	t.Parallel()
	for _, build := range storedBuilds(t) {
		t.Run(build, func(t *testing.T) {
			commit, raftLog, _ := strings.Cut(build, "-")
			switch released := releases(t); {
			case !slices.Contains(released, commit):
				skipIfShort(t)
			case raftLog == "memory" && commit != released[0] && commit != released[len(released)-1]:
				slowtest.Skip(t)
			}
			t.Parallel()
			c := planWithLog(t, 4, raftLog)
			want, stored := c.startStored(build), storedLevel(t, build)
			c.awaitLevel(max(stored, level.Oldest))
			c.expectOnEveryReplica(want)
			c.awaitVerdict(0, "good replicas")
			expectText(t, c.ctl("config", "get", "store.down-after"), "47m")
			expectText(t, c.ctl("cluster", "status"), "raft.log="+raftLog, "wal.sync=interval") // although the default is always
			if stored >= 3 {
				expectText(t, c.ctl("user", "ls"), "stored-user", "stored-role")
			}
			hasNamespace := stored >= 8
			if hasNamespace {
				expectText(t, c.ctl("namespace", "ls"), "stored-namespace")
				c.inDatabase3("$5\r\nvalue\r\n", "get", "stored")
				c.ctl("kv", "put", storedNamespaceKey, "value")
			}

			want = c.addSamples(want, "opened")
			c.terminate()
			c.startAgain()
			c.expectSamples(want)

			c.raiseFeatureLevel()
			c.split(c.shardList()[0].ID, 2*time.Minute)
			c.writeLaterSamples("raised")
			want = c.addSamples(want, "raised")
			killAll(c.all()...)
			c.startAgain()
			c.expectOnEveryReplica(want)
			if hasNamespace {
				c.expectCounters("stored-namespace", len(storedNamespaceKey+"value"))
			}
			if strings.Contains(c.ctl("namespace", "ls"), "stored-cache") {
				c.expectStoredCache()
			}
			if strings.Contains(c.ctl("namespace", "ls"), storedEtcd) {
				c.expectStoredEtcd()
			}
		})
	}
}

// storedNamespaceKey is the only key of its namespace.
const storedNamespaceKey = "{__ns:stored-namespace__}3:counted"

// expectCounters waits until the router knows the size of a namespace with one key, without a scan.
func (c *cluster) expectCounters(namespace string, bytes int) {
	c.t.Helper()
	pages := func() float64 { return c.router.metric(c.t, "miruvor_router_requests_total", `call="scan_page"`) }
	eventually(c.t, time.Minute, "the counters of the namespace", func() error {
		var shown struct {
			Size struct {
				Keys  int `json:"keys"`
				Bytes int `json:"storage_bytes"`
			} `json:"size"`
		}
		before := pages()
		if err := c.queryJSON(&shown, "namespace", "show", namespace); err != nil {
			return err
		}
		if scanned := pages() - before; scanned > 0 || shown.Size.Keys != 1 || shown.Size.Bytes != bytes {
			return fmt.Errorf("%+v, after a scan of %v pages", shown.Size, scanned)
		}
		return nil
	})
}

// releases returns the released commits, shortened as in the names of the stored archives.
func releases(t *testing.T) (commits []string) {
	t.Helper()
	_, rest, _ := strings.Cut(deployed(t, "../Makefile"), "\nRELEASED := ")
	line, _, _ := strings.Cut(rest, "\n")
	for commit := range strings.SplitSeq(line, " ") {
		commits = append(commits, fmt.Sprintf("%.7s", commit))
	}
	return commits
}

func TestEveryReleaseHasAStoredBackup(t *testing.T) {
	for _, commit := range releases(t) {
		if _, err := os.Stat(filepath.Join(unpackStored(t, commit+"-disk"), "backup")); err != nil {
			t.Errorf("the stored data of the release %s has no backup: %v", commit, err)
		}
	}
}

func TestEndToEndStoredBackupsRestore(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, 2, fewReplicas)
	for _, build := range storedBuilds(t) {
		t.Log("restoring", build)
		dir := unpackStored(t, build)
		c.restoreStored(dir, "backup")
		if _, err := os.Stat(filepath.Join(dir, "chain")); err == nil {
			c.restoreStored(dir, "chain")
		}
	}
}

// restoreStored checks a backup of a stored build, and leaves the cluster empty.
func (c *cluster) restoreStored(dir, name string) {
	c.t.Helper()
	stored := filepath.Join(dir, name)
	source := []string{stored}
	if _, err := os.Stat(stored + ".key"); err == nil {
		source = append(source, "--identity", stored+".key")
	}
	c.ctl(append([]string{"backup", "ls", "--verify", "--allow-incomplete"}, source...)...)
	// The first releases had no cuts.
	c.ctl(append([]string{"backup", "restore", "--users=false", "--allow-incomplete"}, source...)...)
	c.t.Log("restored", stored)
	c.expectRestored(storedRecords(c.t, dir))
	c.deleteSamples("")
	if hasDatabases(c.t, dir) {
		c.inDatabase3("$5\r\nvalue\r\n", "getdel", "stored")
	}
}

// hasDatabases tells by format 4 of the applied state, which came with them.
func hasDatabases(t *testing.T, dir string) bool { return knowsStateFormat(t, dir, 4) }

func knowsStateFormat(t *testing.T, dir string, least int) bool {
	return slices.ContainsFunc(readLines(t, filepath.Join(dir, "formats.txt")), func(line string) bool {
		var format int
		_, err := fmt.Sscanf(line, "applied state format %d", &format)
		return err == nil && format >= least
	})
}

// expectRestored compares values and expiries; a restore gives new versions.
func (c *cluster) expectRestored(original contents) {
	c.t.Helper()
	want, got := contents{}, c.samples()
	for key, f := range original {
		f.Version = got[key].Version
		want[key] = f
	}
	if err := want.compare(got); err != nil {
		c.t.Fatal(err)
	}
}

func TestEndToEndStoredDataCoversEveryFormatAndLevel(t *testing.T) {
	t.Parallel()
	c, backup := startCluster(t, 1, 1, fewReplicas), filepath.Join(t.TempDir(), "backup")
	c.ctl("backup", "create", backup)
	needed := c.formats(backup)
	c.writeCollections("first") // a backup has the lowest format that fits
	c.ctl("backup", "create", backup+"2")
	needed = append(needed, c.formats(backup+"2")...)
	slices.Sort(needed)
	needed = slices.Compact(needed)
	for below := range c.featureLevel().Newest {
		needed = append(needed, fmt.Sprint("feature level ", below+1))
	}
	// Levels 4 and 5 came together, so no cluster stays at 4.
	needed = slices.DeleteFunc(needed, func(format string) bool { return format == "feature level 4" })
	for _, build := range storedBuilds(t) {
		stored := readLines(t, filepath.Join(unpackStored(t, build), "formats.txt"))
		needed = slices.DeleteFunc(needed, func(format string) bool { return slices.Contains(stored, format) })
	}
	if len(needed) > 0 {
		t.Errorf("no archive of %s has %q: commit the change, then run scripts/store-data HEAD", storedDir, needed)
	}
}

// storedBuilds returns names such as "4484d27-disk".
func storedBuilds(t *testing.T) (builds []string) {
	t.Helper()
	archives, err := filepath.Glob(filepath.Join(storedDir, "*"+storedSuffix))
	if err != nil || len(archives) == 0 {
		t.Fatalf("no data in %s: %v", storedDir, err)
	}
	for _, archive := range archives {
		builds = append(builds, strings.TrimSuffix(filepath.Base(archive), storedSuffix))
	}
	return builds
}

// unpackStored returns a temporary directory with the files of a stored build.
func unpackStored(t *testing.T, build string) string {
	t.Helper()
	archive, dir := filepath.Join(storedDir, build+storedSuffix), t.TempDir()
	if _, err := os.Stat(archive); err != nil {
		t.Fatalf("%v: run scripts/store-data with that commit", err)
	}
	output(t, "tar", "--extract", "--no-same-owner", "--file", archive, "--directory", dir)
	return dir
}

// storedLevel returns the feature level at which a build has stored its data.
func storedLevel(t *testing.T, build string) (stored level.Level) {
	t.Helper()
	for _, line := range readLines(t, filepath.Join(unpackStored(t, build), "formats.txt")) {
		if _, err := fmt.Sscanf(line, "feature level %d", &stored); err == nil {
			return stored
		}
	}
	t.Fatalf("%s names no feature level", build)
	return 0
}

// startStored starts all processes on the data of a stored build, and returns the records that they must have.
func (c *cluster) startStored(build string) contents {
	c.t.Helper()
	want := c.installStored(build)
	c.startAgain()
	// From now on the stores must know their logs as their own.
	for _, s := range c.stores {
		s.spec.Args = slices.DeleteFunc(s.spec.Args, func(flag string) bool { return flag == useCopiedLog })
	}
	return want
}

const useCopiedLog = "--copied-raft-log=use"

// installStored gives all processes the data of a stored build, and returns the records that they must have.
func (c *cluster) installStored(build string) contents {
	c.t.Helper()
	dir := unpackStored(c.t, build)
	output(c.t, "tar", "--extract", "--no-same-owner", "--file", filepath.Join(dir, "data.tar.gz"), "--directory", filepath.Dir(c.pd.dataDir))
	// These stores were killed during a freeze, so their logs are ahead of their databases. A store trusts a copy of
	// such a log only if it is told to.
	if strings.HasSuffix(build, "-disk") && knowsStateFormat(c.t, dir, 7) {
		for _, s := range c.stores {
			s.spec.Args = append(s.spec.Args, useCopiedLog)
		}
	}
	return storedRecords(c.t, dir)
}

func storedRecords(t *testing.T, dir string) (records contents) {
	t.Helper()
	readJSON(t, filepath.Join(dir, "records.json"), &records)
	return records
}

// addSamples writes a round and returns the new contents. Records that were there
// before must be untouched or have a higher version.
func (c *cluster) addSamples(before contents, round string) contents {
	c.t.Helper()
	c.writeSamples(round)
	after, want := c.samples(), maps.Clone(before)
	for key, f := range after {
		old, existed := before[key]
		// Older stored clusters lack the two bitmaps that later rounds edit.
		isFirstBitmap := !existed && (key == `"`+samplePrefix+`bitmap"` || key == `"`+samplePrefix+`first/sparse"`)
		if strings.Contains(key, "/"+round+"/") || isFirstBitmap || (existed && f.Version > old.Version) {
			want[key] = f
		}
	}
	if err := want.compare(after); err != nil {
		c.t.Fatalf("after round %s: %v", round, err)
	}
	return want
}

// startAgain starts all processes on the data that they have.
func (c *cluster) startAgain() {
	c.t.Helper()
	for _, p := range c.all() {
		p.start()
	}
	c.awaitReplicated()
}

func (c *cluster) terminate() {
	c.t.Helper()
	terminateAll(c.router)
	terminateAll(c.stores...)
	terminateAll(c.pd)
}

// terminateAll is a planned stop. Unlike stop it does not judge how long that takes.
func terminateAll(processes ...*process) {
	t := processes[0].t
	t.Helper()
	var running []proc.Running
	for _, p := range processes {
		running = append(running, p.child.Running())
	}
	proc.Stop(t.Context(), time.Minute, running...)
	for _, p := range processes {
		if how, _ := p.child.Ended(); how != "exit status 0" {
			t.Fatalf("%s ended with %s", p.spec.Name, how)
		}
	}
}

// levelReport is the output of miructl cluster level.
type levelReport struct {
	Level        level.Level `json:"level"`
	Newest       level.Level `json:"newest_level"`
	CanRollBack  bool        `json:"can_roll_back"`
	Blockers     []string    `json:"blockers"`
	ShardsBehind int         `json:"shards_behind"`
}

func (c *cluster) featureLevel() (report levelReport) {
	c.t.Helper()
	eventually(c.t, time.Minute, "the feature level", func() error { return c.queryJSON(&report, "cluster", "level") })
	return report
}

// awaitLevel waits until the cluster and all its shards have a level, and fails if the cluster is above it.
func (c *cluster) awaitLevel(want level.Level) {
	c.t.Helper()
	eventually(c.t, 2*time.Minute, fmt.Sprint("feature level ", want), func() error {
		if report := c.featureLevel(); report.Level != want || report.ShardsBehind > 0 {
			return fmt.Errorf("%+v", report)
		}
		return nil
	})
}

// forgetStoredRouters removes the routers of a stored cluster from the roster. They had other addresses, and block a raise.
func (c *cluster) forgetStoredRouters() {
	c.t.Helper()
	for _, blocker := range c.featureLevel().Blockers {
		if _, addr, ok := strings.Cut(blocker, "forget-router "); ok && !strings.HasPrefix(addr, c.router.addr+"`") {
			c.ctl("cluster", "forget-router", strings.TrimSuffix(addr, "`"))
		}
	}
}

// raiseFeatureLevel brings the cluster and all its shards to the newest level.
func (c *cluster) raiseFeatureLevel() {
	c.t.Helper()
	eventually(c.t, 2*time.Minute, "the newest feature level", func() error {
		switch report := c.featureLevel(); {
		case report.Level < report.Newest:
			c.forgetStoredRouters()
			got := miructl(c.t, "", c.pd.addr, "cluster", "level", "raise")
			c.t.Logf("$ miructl cluster level raise\n%s%s", got.out, got.err)
			return fmt.Errorf("%+v", report)
		case report.ShardsBehind > 0:
			return fmt.Errorf("%+v", report)
		}
		return nil
	})
}
