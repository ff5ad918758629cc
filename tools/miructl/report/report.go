package report

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc/credentials"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/internal/version"
	"github.com/miruvor/miruvor/proto/diagpb"
)

// collector gathers the contents of one diagnostic report. The fields "processes" and "relays" need no lock, because
// they are complete before diagnostics are fetched in parallel.
type collector struct {
	config  Config
	creds   credentials.TransportCredentials
	archive *archive
	filter  *filter

	clusterID uint64
	processes []process
	storeAt   map[string]uint64 // the ID of the store at each address
	relays    []relay

	progressMu sync.Mutex
}

// Write collects a report and writes it in the .tar.gz format. Write fails only for a local cause, such as a full
// disk. If ctx ends, the archive is completed with what was collected so far.
func Write(ctx context.Context, out io.Writer, config Config) (Summary, error) {
	creds, err := config.TLS.Client()
	if err != nil {
		return Summary{}, err
	}
	// Enforce maxDuration by cancelling ctx, not with a deadline. With a deadline, the requests in flight would fail
	// as timeouts, and the report would wrongly blame the processes for not answering.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer time.AfterFunc(maxDuration, cancel).Stop()

	summary := Summary{Time: time.Now().UTC().Truncate(time.Second), Miructl: firstLine(version.String("miructl"))}
	c := &collector{config: config, creds: creds, archive: newArchive(out, summary.Time), filter: newFilter(), storeAt: map[string]uint64{}}
	defer c.closeRelays()

	c.progress("looking for the cluster")
	answered := c.discover(ctx, &summary)
	c.progress("asking the placement driver")
	state := c.askDriver(ctx, answered)
	c.findProcesses(ctx, answered, state, &summary)
	c.saveState(state, &summary)

	c.progress("reading %s", plural.Choose(len(c.processes), "process", "processes"))
	summary.Processes = make([]ProcessSummary, len(c.processes))
	var group errgroup.Group
	group.SetLimit(parallelProcesses)
	for i, p := range c.processes {
		group.Go(func() error {
			summary.Processes[i] = c.readProcess(ctx, p)
			c.progress("%s: %d of %d files", p.name(), summary.Processes[i].Files, len(c.pages()))
			return nil
		})
	}
	_ = group.Wait() // The goroutines never return an error, because they record their failures in the summary.
	return summary, c.archive.finish(summary)
}

// page is one piece of diagnostic output of a process, such as its metrics or a profile. It becomes one file in the
// archive.
type page struct {
	id    diagpb.Page
	file  string
	clean func([]byte) ([]byte, error)
}

// pages returns the diagnostic pages to fetch from each process, in order. The first page, the version, is also used
// to test the connection. The goroutine profile must come before the pages that take locks. In a deadlocked process
// those pages hang, and the profile is needed to find the deadlock.
func (c *collector) pages() []page {
	all := []page{
		{diagpb.Page_PAGE_VERSION, "version.txt", cleanVersion},
		{diagpb.Page_PAGE_FLAGS, "flags.json", cleanFlags},
		{diagpb.Page_PAGE_GOROUTINE_PROFILE, "goroutine.pprof", cleanProfile},
		{diagpb.Page_PAGE_HEAP_PROFILE, "heap.pprof", cleanProfile},
		{diagpb.Page_PAGE_READINESS, "readiness.txt", c.filter.readiness},
		{diagpb.Page_PAGE_METRICS, "metrics.txt", c.filter.metrics},
	}
	if c.config.CPUProfile > 0 {
		all = append(all, page{diagpb.Page_PAGE_CPU_PROFILE, "cpu.pprof", cleanProfile})
	}
	return all
}

func (c *collector) readProcess(ctx context.Context, p process) ProcessSummary {
	summary := ProcessSummary{Name: p.name(), Directory: p.directory()}
	sources := c.sourcesOf(p)
	for _, page := range c.pages() {
		content, why := c.readPage(ctx, sources, page)
		if why == "" {
			why = causeOf(c.archive.add(summary.Directory+"/"+page.file, content))
		}
		if why != "" {
			summary.Missing.add(page.file, why)
			continue
		}
		summary.Files++
		if page.id == diagpb.Page_PAGE_VERSION {
			summary.Version = firstLine(string(content))
		}
		if page.id == diagpb.Page_PAGE_READINESS {
			summary.Readiness = cmp.Or(firstLine(string(content)), hidden)
		}
	}
	return summary
}

func (c *collector) progress(format string, args ...any) {
	c.progressMu.Lock()
	defer c.progressMu.Unlock()
	c.config.Progress(fmt.Sprintf(format, args...))
}
