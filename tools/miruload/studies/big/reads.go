package big

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/miruvor/miruvor/tools/internal/usage"
	"github.com/miruvor/miruvor/tools/miruload/cluster"
	"github.com/miruvor/miruvor/tools/miruload/report"
	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/runner"
)

// Reads holds the results of random reads. Warm is the result with the stores' files in the page cache. Cold is the
// result after those files were dropped from the page cache.
type Reads struct {
	Warm, Cold result.Cell
	// Evicted is true if the stores' files did not stay in the page cache while Warm was measured. That result is
	// then unreliable, because it includes reads from disk.
	Evicted bool
	// Notes holds remarks for the report. They give the time for loading the keys, and the amount of disk I/O that
	// the reads caused.
	Notes []string
}

// RunReads measures random reads, first with a warm page cache and then with a cold one. Beforehand it writes the
// given number of keys in sorted order, and waits for the compactions. The stores are not restarted, so their own
// caches stay warm throughout.
func RunReads(ctx context.Context, base *runner.Runner, keys uint64) (_ *Reads, err error) {
	r := &run{Runner: base, Keys: keys, KeyBytes: defaultKeyBytes, ValueBytes: defaultValueBytes, Callers: defaultCallers}
	if err := r.checkSpace(); err != nil {
		return nil, err
	}
	if r.cluster, err = r.StartMiruvor(ctx); err != nil {
		return nil, err
	}
	defer r.cluster.Stop()
	if err := r.loadBy(ctx, r.loadSorted); err != nil {
		return nil, err
	}
	reads := &Reads{}
	if idle, err := r.awaitIdle(ctx); err != nil {
		return nil, err
	} else if !idle {
		reads.Notes = append(reads.Notes, "The stores were still busy with the load when the reads began.")
	}
	r.Say("warm-up:")
	for range warmupWindows {
		if err := r.read(ctx); err != nil {
			return nil, err
		}
	}
	r.Say("page cache warm:")
	warming, cancel := context.WithTimeout(ctx, warmingTimeout)
	defer cancel()
	warm, err := r.readRounds(ctx, &reads.Warm, func(dir string) error { return warmPageCache(warming, dir) })
	if err != nil {
		return nil, err
	}
	reads.Evicted = warm > mostWarmBytes
	r.Say("page cache dropped:")
	cold, err := r.readRounds(ctx, &reads.Cold, dropPageCache)
	reads.Notes = append(reads.Notes, fmt.Sprintf("%s keys were loaded in %v. A get read %s from disk with the page cache warm, and %s with it dropped.",
		report.Count(float64(r.Keys)), r.loading.Round(time.Second), report.Bytes(warm), report.Bytes(cold)))
	return reads, err
}

const (
	warmupWindows = 2
	idleTimeout   = time.Minute
	// warmingTimeout bounds the total time for reading the stores' files into the page cache. The bound matters if
	// the files are larger than that cache.
	warmingTimeout = 45 * time.Second
	// mostWarmBytes is a threshold for the average number of bytes read from disk per get. Up to this value, the page
	// cache counts as warm. The value corresponds to about one cache miss in twenty gets.
	mostWarmBytes = 400
	// idleCPU is the CPU time per second below which the cluster counts as idle. It applies to all servers together.
	// The benchmark assumes that an idle cluster has finished its compactions.
	idleCPU = 200 * time.Millisecond
)

// checkSpace fails if the disk has too little space for the keys. It spares the user a run that fails on a full disk
// after several minutes.
func (r *run) checkSpace() error {
	free, err := usage.FreeBytes(os.TempDir())
	if err != nil {
		return err
	}
	const copies = 4 // The disk must hold the data four times: three replicas, plus room for compactions.
	need := copies * int64(r.Keys) * int64(r.KeyBytes+r.ValueBytes)
	if need > free {
		return fmt.Errorf("the keys need %s, and %s has %s: set TMPDIR or load fewer", report.Bytes(need), os.TempDir(), report.Bytes(free))
	}
	return nil
}

func (r *run) awaitIdle(ctx context.Context) (idle bool, err error) {
	var before time.Duration
	for begin := time.Now(); time.Since(begin) < idleTimeout; {
		samples, err := usage.Take(r.cluster.Processes)
		if err != nil {
			return false, err
		}
		var used time.Duration
		for _, s := range samples {
			used += s.CPU
		}
		if used-before < idleCPU {
			return true, nil
		}
		before = used
		if err := runner.Sleep(ctx, time.Second); err != nil {
			return false, err
		}
	}
	return false, nil
}

// readRounds measures random reads r.Rounds times. Before each measurement, it runs the callback on each store's data
// directory, to warm or drop the page cache.
func (r *run) readRounds(ctx context.Context, into *result.Cell, prepare func(dir string) error) (diskBytesPerGet int64, err error) {
	ready, err := r.cluster.Ready()
	if err != nil {
		return 0, err
	}
	before, gets := diskReads(ready), int64(0)
	for range r.Rounds {
		for _, s := range ready.Stores {
			if err := prepare(s.DataDir); err != nil {
				return 0, err
			}
		}
		if err := r.read(ctx); err != nil {
			return 0, err
		}
		into.Rounds, gets = append(into.Rounds, r.reads), gets+r.reads.Operations
	}
	return (diskReads(ready) - before) / max(gets, 1), nil
}

// diskReads returns the total bytes that the stores have read from disk, or 0 if the kernel does not count them.
func diskReads(ready cluster.Ready) (sum int64) {
	for _, s := range ready.Stores {
		sum += ioCounter(s.PID, "read_bytes")
	}
	return sum
}

// ioCounter returns a figure of /proc/PID/io, or 0 if the kernel does not count it.
func ioCounter(pid int, name string) (bytes int64) {
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/io", pid))
	_, rest, _ := strings.Cut(string(text), "\n"+name+":")
	_, _ = fmt.Sscan(rest, &bytes)
	return bytes
}
