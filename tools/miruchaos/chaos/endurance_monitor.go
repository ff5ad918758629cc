package chaos

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/miruvor/miruvor/tools/internal/scrape"
	"github.com/miruvor/miruvor/tools/internal/usage"
	"github.com/miruvor/miruvor/tools/miruchaos/verdict"
	"github.com/miruvor/miruvor/tools/miruload/result"
)

// resource names something whose use the test samples, such as memory or open files. The report has one chart for
// each.
type resource struct{ title, unit string }

var (
	residentMemory = resource{"Resident memory", "MiB"}
	uncachedMemory = resource{"Resident memory without RocksDB's caches", "MiB"}
	openFiles      = resource{"Open files", "files"}
	nonTableFiles  = resource{"Open files without tables", "files"}
	goroutines     = resource{"Goroutines", "goroutines"}
	diskUse        = resource{"Disk use", "MiB"}
	storesDiskUse  = resource{"Disk use of the stores together", "MiB"}

	resources = []resource{residentMemory, uncachedMemory, openFiles, nonTableFiles, goroutines, diskUse, storesDiskUse}
)

const mib = 1 << 20

// growthLimits says how much each resource may grow before that counts as a leak. There is no limit for caches, the
// number of SST files and the backup, because these can keep growing for a whole run without any leak.
func growthLimits(dataBytes uint64) map[resource]verdict.Growth {
	// Allow 40% extra for overwritten values that await compaction, and 512 MiB of write-ahead log for each of the
	// four stores.
	diskMiB := 1.4*replicas*float64(dataBytes)/mib + 4*512
	return map[resource]verdict.Growth{
		uncachedMemory: {Noise: 32},
		nonTableFiles:  {Noise: 4, Budget: 128}, // A new store normally grows to about 100 open files besides its SST files.
		goroutines:     {Noise: 16},
		storesDiskUse:  {Noise: 32, Budget: diskMiB},
	}
}

// monitor samples the resources of processes. It is safe for concurrent use.
type monitor struct {
	began  time.Time
	rounds atomic.Int64 // how often all processes have been sampled

	mu sync.Mutex
	// processes lists the processes to sample. Each element is a copy, because the test changes its own process
	// values concurrently.
	processes []process
	samples   map[resource]*result.Chart
	diskBytes uint64 // the disk use of all processes at the last sample
}

func newMonitor(began time.Time) *monitor {
	m := &monitor{began: began, samples: map[resource]*result.Chart{}}
	for _, r := range resources {
		m.samples[r] = &result.Chart{Title: r.title, X: "minutes", Y: r.unit}
	}
	return m
}

// watch makes the monitor sample a process. Call it after each start of the process.
func (m *monitor) watch(p *process) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.processes = slices.DeleteFunc(m.processes, func(old process) bool { return old.name == p.name })
	m.processes = append(m.processes, *p)
}

func (m *monitor) sample(ctx context.Context) {
	m.mu.Lock()
	processes := slices.Clone(m.processes)
	m.mu.Unlock()
	var all, stores uint64
	for _, p := range processes {
		m.sampleProcess(ctx, &p)
		size := diskBytes(p.home)
		m.add(diskUse, p.name, float64(size)/mib)
		all += size
		if p.storeID != 0 {
			stores += size
		}
	}
	m.add(storesDiskUse, "all stores", float64(stores)/mib)
	m.rounds.Add(1)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.diskBytes = all
}

// sampleProcess records the resources of one process. It skips any resource that cannot be read, for example while
// the process starts.
func (m *monitor) sampleProcess(ctx context.Context, p *process) {
	if _, ended := p.child.Ended(); ended {
		for _, r := range []resource{residentMemory, uncachedMemory, openFiles, nonTableFiles, goroutines} {
			m.add(r, p.name, 0)
		}
		return
	}
	used, err := usage.Take([]usage.Process{{PID: p.child.Pid()}})
	if err != nil {
		return
	}
	resident := float64(used[0].RSSBytes)
	files, tables := countFiles(p.child.Pid())
	m.add(residentMemory, p.name, resident/mib)
	m.add(openFiles, p.name, float64(files))
	m.add(nonTableFiles, p.name, float64(files-tables))
	if p.storeID == 0 {
		m.add(uncachedMemory, p.name, resident/mib)
	}
	if p.metricsAddr == "" {
		return
	}
	page, err := scrape.Read(ctx, p.metricsAddr)
	if err != nil {
		return
	}
	if count, err := page.Count("go_goroutines"); err == nil {
		m.add(goroutines, p.name, count)
	}
	if cached, err := cacheBytes(page); err == nil {
		m.add(uncachedMemory, p.name, max(0, resident-cached)/mib)
	}
}

// cacheBytes returns the total size of a store's caches and memtables, from its metrics page. It fails if the page is
// not from a store.
func cacheBytes(page scrape.Page) (float64, error) {
	blocks, blocksErr := page.Count("miruvor_rocksdb_block_cache_bytes")
	memtables, memtablesErr := page.Count("miruvor_rocksdb_memtable_bytes")
	hot, hotErr := page.Count("miruvor_rocksdb_hot_bytes")
	return blocks + memtables + hot, errors.Join(blocksErr, memtablesErr, hotErr)
}

// countFiles returns how many files a process has open, and how many of them are SST files. The test for leaked files
// ignores SST files. But an SST file that was deleted and is still open counts as an ordinary file, and so shows up
// as a leak.
func countFiles(pid int) (files, tables int) {
	links, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", pid)) // the pattern is valid
	for _, link := range links {
		if target, err := os.Readlink(link); err == nil && strings.HasSuffix(target, ".sst") {
			tables++
		}
	}
	return len(links), tables
}

// diskBytes returns the total size of the files below a directory. It skips files that are deleted meanwhile.
func diskBytes(dir string) (sum uint64) {
	_ = filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
		if err == nil {
			sum += uint64(info.Size())
		}
		return nil
	})
	return sum
}

func (m *monitor) add(r resource, name string, value float64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.samples[r].Add(name, time.Since(m.began).Minutes(), value)
}

func (m *monitor) summary() string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return humanize.Bytes(m.diskBytes) + " on disk"
}

// checkGrowth looks for leaks in the samples taken after the given time. It assumes that no process has started or
// restarted since then.
func (m *monitor) checkGrowth(since time.Time, dataBytes uint64) (failures error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for r, limit := range growthLimits(dataBytes) {
		for _, line := range m.samples[r].Lines {
			var values []float64
			for _, point := range line.Points {
				if point.X >= since.Sub(m.began).Minutes() {
					values = append(values, point.Y)
				}
			}
			if err := limit.Check(values); err != nil {
				failures = errors.Join(failures, Found{fmt.Sprintf("%s (%s), %s: %v", r.title, r.unit, line.Name, err)})
			}
		}
	}
	return failures
}

// charts returns a chart for each resource. Call it only after sampling has stopped.
func (m *monitor) charts() (all []result.Chart) {
	for _, r := range resources {
		all = append(all, *m.samples[r])
	}
	return all
}
