package e2e

import (
	"bufio"
	"encoding/json"
	"fmt"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/internal/usage"
)

// loadCounts is what the load program of an SDK prints.
type loadCounts struct {
	Acknowledged, Refused, Unknown int64
	Seconds                        float64
	PeakKiB                        int64 `json:"peak_kib"`
}

func (n loadCounts) perSecond() float64 { return float64(n.Acknowledged) / n.Seconds }

// startLoad keeps 256 calls in flight until stop.
func (r sdkRuntime) startLoad(t *testing.T, routers, op, way string) (stop func() loadCounts) {
	cmd := r.program(t, "load", routers, op, way)
	cmd.Stderr = t.Output()
	input, _ := cmd.StdinPipe()
	pipe, _ := cmd.StdoutPipe()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	lines := bufio.NewScanner(pipe)
	lines.Scan() // it is connected
	return func() (counts loadCounts) {
		input.Close()
		lines.Scan()
		if err := cmd.Wait(); err != nil || json.Unmarshal(lines.Bytes(), &counts) != nil {
			t.Fatalf("the load printed %q: %v", lines.Text(), err)
		}
		return counts
	}
}

// Each SDK increments one counter at least SDK_INCREMENTS times, while routers and stores are killed.
func TestSDKIncrementsCountOnce(t *testing.T) {
	total, _ := strconv.ParseInt(os.Getenv("SDK_INCREMENTS"), 10, 64)
	if total == 0 {
		t.Skip("takes minutes: make sdk-faults")
	}
	runtimes, c := sdkRuntimes(t), startCluster(t, 3, 1)
	second, kv := c.secondRouter(), c.open()
	defer kv.Close()
	counter := func() int64 {
		record, _, err := kv.Get(t.Context(), []byte("counter"))
		if err != nil {
			t.Fatal(err)
		}
		n, _ := strconv.ParseInt(string(record.Value), 10, 64)
		return n
	}
	faults := []func() string{c.killRouter(c.router), c.killLeader, c.killRouter(second), c.killRouter(c.router), c.killLeader, c.killRouter(second)}
	for _, runtime := range runtimes {
		before := counter()
		stop := runtime.startLoad(t, c.router.addr+","+second.addr, "increment", "sdk")
		advance := func() {
			due := counter() + total/int64(len(faults)+1) + 1
			eventually(t, 5*time.Minute, "increments", func() error {
				if n := counter(); n < due {
					return fmt.Errorf("%d are missing", due-n)
				}
				return nil
			})
		}
		for _, fault := range faults {
			advance()
			fault()
		}
		advance()
		counts := stop()
		grown := counter() - before
		t.Logf("%s: %d kills; the counter grew by %d after %+v", runtime.name, len(faults), grown, counts)
		if grown < counts.Acknowledged || grown > counts.Acknowledged+counts.Unknown {
			t.Errorf("safety violation: %s has lost or repeated increments", runtime.name)
		}
	}
}

// The benchmark compares each SDK with its language's unary calls and with the Go client, for SDK_BENCH_TIME each.
func TestSDKBenchmark(t *testing.T) {
	duration, err := time.ParseDuration(os.Getenv("SDK_BENCH_TIME"))
	if err != nil {
		t.Skip("needs a quiet machine: make sdk-bench")
	}
	runtimes, c := sdkRuntimes(t), startCluster(t, 3, 16)
	kv := c.open()
	defer kv.Close()
	var servers []usage.Process
	for _, p := range c.all() {
		servers = append(servers, usage.Process{PID: p.child.Pid()})
	}
	measure := func(name string, stop func() loadCounts) (perSecond, serverUs float64) {
		before := cpuTime(t, servers)
		time.Sleep(duration) // the length of the measurement
		counts := stop()
		serverUs = float64((cpuTime(t, servers) - before).Microseconds()) / float64(counts.Acknowledged)
		t.Logf("%-26s %7.0f calls/s, %5.1f µs of the servers' CPU each, %d failed, client's peak %d MiB",
			name, counts.perSecond(), serverUs, counts.Refused+counts.Unknown, counts.PeakKiB>>10)
		return counts.perSecond(), serverUs
	}
	for _, op := range []string{"put", "get"} {
		_, goUs := measure(op+" go", startGoLoad(t, kv, op))
		for _, r := range runtimes {
			sdk, sdkUs := measure(op+" "+r.name, r.startLoad(t, c.router.addr, op, "sdk"))
			unary, _ := measure(op+" "+r.name+" unary", r.startLoad(t, c.router.addr, op, "unary"))
			t.Logf("%s %s: %.2f times the servers' CPU of Go (target: at most 1.5), %.1f times the unary calls (target: at least 2)",
				op, r.name, sdkUs/goUs, sdk/unary)
		}
	}
	// A stopped router is slower than any caller.
	for _, r := range runtimes {
		stop := r.startLoad(t, c.router.addr, "put", "flood")
		_ = c.router.child.Signal(syscall.SIGSTOP)
		time.Sleep(3 * duration) // the length of the measurement
		_ = c.router.child.Signal(syscall.SIGCONT)
		counts := stop()
		t.Logf("flood %s: %d calls refused, client's peak %d MiB", r.name, counts.Refused, counts.PeakKiB>>10)
	}
}

func cpuTime(t *testing.T, processes []usage.Process) (total time.Duration) {
	samples, err := usage.Take(processes)
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range samples {
		total += s.CPU
	}
	return total
}

func startGoLoad(t *testing.T, kv *client.Client, op string) (stop func() loadCounts) {
	var started, failed atomic.Int64
	var stopped atomic.Bool
	var callers sync.WaitGroup
	begin, value := time.Now(), make([]byte, 100)
	for range 256 {
		callers.Go(func() {
			for !stopped.Load() {
				var err error
				key := fmt.Append(nil, "load/", started.Add(1)%1000)
				if op == "get" {
					_, _, err = kv.Get(t.Context(), key)
				} else {
					_, err = kv.Put(t.Context(), key, value)
				}
				if err != nil {
					failed.Add(1)
				}
			}
		})
	}
	return func() loadCounts {
		stopped.Store(true)
		callers.Wait()
		return loadCounts{Acknowledged: started.Load() - failed.Load(), Refused: failed.Load(), Seconds: time.Since(begin).Seconds()}
	}
}
