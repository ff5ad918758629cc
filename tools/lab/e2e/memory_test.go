package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/process/memory"
	"github.com/miruvor/miruvor/tools/internal/usage"
)

// Each daemon gets its least memory. For a third of the time one store is down, so that the
// logs of the others fill up and it returns by snapshots.
func TestMemoryLimitHoldsUnderLoad(t *testing.T) {
	duration := memoryTime(t)
	c := planCluster(t, 3, 16)
	limits := map[*process]memory.Size{c.pd: memory.MinDriver, c.router: memory.MinRouter}
	for _, s := range c.stores {
		limits[s] = memory.MinStore
	}
	for p, limit := range limits {
		if err := p.limitMemory(int64(limit)); err != nil {
			t.Logf("%s gets --memory and no cgroup: %v", p.spec.Name, err)
			p.spec.Args = append(p.spec.Args, "--memory="+limit.String())
		}
	}
	c.begin()
	for p, limit := range limits {
		log, _ := os.ReadFile(p.spec.Log)
		if err := lacksText(string(log), `"resource limits" memory=`+limit.String()); err != nil {
			t.Fatal(err)
		}
	}

	peaks := map[*process]int64{}
	reuse := "--reuse=" + c.loadAndWatchMemory(c.all(), peaks, duration/3)
	c.stores[2].kill()
	c.loadAndWatchMemory([]*process{c.pd, c.router, c.stores[0], c.stores[1]}, peaks, duration/3, reuse, "--seed=2")
	c.stores[2].start()
	c.loadAndWatchMemory(c.all(), peaks, duration/3, reuse, "--seed=3")
	c.awaitHealthy()
	for _, p := range c.all() {
		t.Logf("%s: at most %d MiB of %v, resident and on tmpfs", p.spec.Name, peaks[p]>>20, limits[p])
		if peaks[p] > int64(limits[p]) {
			t.Errorf("%s exceeded its memory", p.spec.Name)
		}
	}
}

// Threads, malloc arenas, readers and compactions multiply with the cores, and large values
// fill the buffers of each. No cgroup is used, so that a failure shows the peak.
func TestMemoryLimitHoldsWithManyCores(t *testing.T) {
	duration := min(memoryTime(t), time.Minute)
	c := planCluster(t, 1, 16, "--memory="+memory.MinStore.String())
	s := c.stores[0]
	// Unless the store sets a limit, glibc then makes as many arenas as on a machine with 64 cores.
	s.spec.Args = append([]string{"GOMAXPROCS=64", "MALLOC_ARENA_TEST=512", s.spec.Path}, s.spec.Args...)
	s.spec.Path = "/usr/bin/env"
	c.begin()
	peaks := map[*process]int64{}
	c.loadAndWatchMemory(c.stores, peaks, duration,
		"--timeout=1m", "--mix=ycsb-a", "--distribution=uniform", "--keys=2000", "--value-size=262144")
	t.Logf("%s: at most %d MiB of %v, resident and on tmpfs", s.spec.Name, peaks[s]>>20, memory.MinStore)
	if peaks[s] > int64(memory.MinStore) {
		t.Errorf("%s exceeded its memory", s.spec.Name)
	}
}

func memoryTime(t *testing.T) time.Duration {
	duration, err := time.ParseDuration(os.Getenv("E2E_MEMORY_TIME"))
	if err != nil {
		t.Skip("takes minutes: make memory-limit")
	}
	return duration
}

// loadAndWatchMemory raises peaks during a verified load. No request may fail. It returns the prefix of the keys.
func (c *cluster) loadAndWatchMemory(running []*process, peaks map[*process]int64, d time.Duration, flags ...string) string {
	t := c.t
	file := filepath.Join(t.TempDir(), "run.json")
	flags = append(flags, strings.Fields(os.Getenv("E2E_MEMORY_FLAGS"))...)
	load := exec.CommandContext(t.Context(), built(t, "miruload"), append([]string{
		"run", "--endpoints=" + c.router.addr, "--mix=read=1,update=3", "--keys=500000", "--value-size=1024",
		"--callers=256", "--verify", "--keep", fmt.Sprint("--duration=", d), "--json=" + file,
	}, flags...)...)
	var out []byte
	done := make(chan error, 1)
	go func() {
		var err error
		out, err = load.CombinedOutput()
		done <- err
	}()
	for ; len(done) == 0; time.Sleep(100 * time.Millisecond) {
		for _, p := range running {
			peaks[p] = max(peaks[p], p.heldBytes())
		}
	}
	err := <-done
	t.Logf("%s", out)
	var run struct {
		Errors map[string]int64
		Load   struct{ Prefix string }
	}
	if text, _ := os.ReadFile(file); err != nil || json.Unmarshal(text, &run) != nil || len(run.Errors) > 0 {
		t.Errorf("the load failed: %v, %v", err, run.Errors)
	}
	return run.Load.Prefix
}

// heldBytes is the resident memory of a running process plus its Raft log.
func (p *process) heldBytes() int64 {
	samples, err := usage.Take([]usage.Process{{PID: p.child.Pid()}})
	if err != nil {
		p.t.Fatalf("%s: %v", p.spec.Name, err)
	}
	return samples[0].RSSBytes + p.logBytes()
}

// logBytes is the size of a store's Raft log files.
func (p *process) logBytes() (held int64) {
	files, _ := os.ReadDir(p.logDir)
	for _, f := range files {
		if info, err := f.Info(); err == nil {
			held += info.Size()
		}
	}
	return held
}
