package e2e

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/shard/partition"
)

// maxStall is how long a load may stall while the shards of a dead store elect leaders.
const maxStall = 2 * time.Second

// During a load of real input, the store with the most leaders is killed and restarted.
func TestEndToEndALoadSurvivesALeaderCrash(t *testing.T) {
	t.Parallel()
	built(t, "miructl") // skips before the input is made
	whole := os.Getenv("E2E_FULL") != ""
	input := realInput(t, whole)
	c := startCluster(t, 3, 16)
	t.Logf("%d records, %d MiB", input.lines, input.bytes>>20)

	begin := time.Now()
	inflight := map[bool]string{true: "256", false: "32"}[whole]
	if stalled := leastOf(func() time.Duration { return c.loadThroughCrash(input, inflight) }, maxStall); stalled > maxStall {
		t.Errorf("the load stalled for %v, more than %v", stalled, maxStall)
	}
	c.verify(input)
	c.scansLike(input)
	c.verifyNoticesOneByte(input)
	took := time.Since(begin)
	t.Logf("loaded, verified, scanned in %v", took.Round(time.Millisecond))
	if took > 5*time.Minute {
		t.Errorf("took %v, more than 5 minutes", took)
	}
}

// loadThroughCrash loads the input while the store with the most leaders is killed and
// restarted. It returns the longest stall of the load or of a shard of that store.
func (c *cluster) loadThroughCrash(input records, inflight string) time.Duration {
	c.t.Helper()
	begin := time.Now()
	c.ctl("kv", "put", "~first", "") // the metric appears with the first put
	before, err := c.putsDone()
	if err != nil {
		c.t.Fatal(err)
	}
	load := c.beginLoad(input, "--inflight", inflight)
	c.loaded(before + input.lines/4)
	victim := c.leadsMost()
	stall, outage := c.meter(load), c.probe(victim.ID, load)
	p := c.stores[victim.ID-1]
	p.kill()
	c.t.Logf("killed store %d, which led %d of 16 shards", victim.ID, victim.Leaders)
	c.loaded(before + input.lines/2)
	p.start()
	load.wait()
	stalled, missed := <-stall, <-outage
	c.t.Logf("loaded in %v; the load stalled for %v at most, a shard of the dead store for %v", time.Since(begin).Round(time.Millisecond), stalled, missed)
	c.awaitHealthy()
	c.awaitCaughtUp()
	return max(stalled, missed)
}

// loading is a running miructl kv load.
type loading struct {
	t    *testing.T
	out  bytes.Buffer
	done chan struct{}
	err  error // read after done
}

func (c *cluster) beginLoad(input records, flags ...string) *loading {
	c.t.Helper()
	cmd := exec.Command(built(c.t, "miructl"), append([]string{"kv", "load", input.file, "--endpoints", c.router.addr}, flags...)...)
	l := &loading{t: c.t, done: make(chan struct{})}
	cmd.Stdout, cmd.Stderr = &l.out, &l.out
	if err := cmd.Start(); err != nil {
		c.t.Fatal(err)
	}
	go func() {
		l.err = cmd.Wait()
		close(l.done)
	}()
	c.t.Cleanup(func() {
		_ = cmd.Process.Kill() // it has ended unless the test has failed
		<-l.done
	})
	return l
}

// wait waits for the load, which must succeed.
func (l *loading) wait() {
	l.t.Helper()
	if <-l.done; l.err != nil {
		l.t.Fatalf("the load ended with %v:\n%s", l.err, &l.out)
	}
	l.t.Logf("kv load says: %s", strings.TrimSpace(l.out.String()))
}

func (l *loading) running() bool {
	select {
	case <-l.done:
		return false
	default:
		return true
	}
}

// putsDone is the router's count of successful puts.
func (c *cluster) putsDone() (int, error) {
	const counter = `miruvor_router_requests_total{call="put",outcome="ok"} `
	answer, err := get("http://" + c.router.metrics + "/metrics")
	if err != nil {
		return 0, err
	}
	_, rest, _ := strings.Cut(answer.body, "\n"+counter)
	line, _, _ := strings.Cut(rest, "\n")
	done, err := strconv.ParseFloat(line, 64)
	return int(done), err
}

// loaded waits until n puts are done.
func (c *cluster) loaded(n int) {
	c.t.Helper()
	eventually(c.t, 3*time.Minute, fmt.Sprintf("%d records to be loaded", n), func() error {
		done, err := c.putsDone()
		if err == nil && done < n {
			err = fmt.Errorf("%d are", done)
		}
		return err
	})
}

// meter reports the load's longest stall when it ends.
func (c *cluster) meter(load *loading) <-chan time.Duration {
	longest := make(chan time.Duration, 1)
	go func() {
		var stall time.Duration
		done, at := 0, time.Now()
		for load.running() {
			time.Sleep(10 * time.Millisecond)
			now, err := c.putsDone()
			if err == nil && now > done {
				stall = max(stall, time.Since(at))
				done, at = now, time.Now()
			}
		}
		longest <- stall.Round(time.Millisecond)
	}()
	return longest
}

// probe keeps incrementing a key that the store leads; increments stay out of the meter's
// count of puts. When the load ends, it reports the longest time until a write succeeded.
func (c *cluster) probe(store uint64, load *loading) <-chan time.Duration {
	c.t.Helper()
	key := c.keyLedBy(store)
	kv := c.open()
	longest := make(chan time.Duration, 1)
	go func() {
		defer kv.Close()
		var outage time.Duration
		for begin := time.Now(); load.running(); time.Sleep(2 * time.Millisecond) {
			if _, err := kv.Increment(context.Background(), []byte(key), 1); err != nil {
				continue // unknown, most likely: what it did to the key does not matter here
			}
			outage = max(outage, time.Since(begin))
			begin = time.Now()
		}
		longest <- outage.Round(time.Millisecond)
	}()
	return longest
}

func (c *cluster) open() *client.Client {
	c.t.Helper()
	kv, err := client.Open(context.Background(), c.router.addr, client.Options{})
	if err != nil {
		c.t.Fatal(err)
	}
	return kv
}

// keyLedBy finds a key of a shard that the store leads.
func (c *cluster) keyLedBy(store uint64) string {
	c.t.Helper()
	shards := c.shardList()
	for i := range 100_000 {
		key := fmt.Sprintf("~probe/%d", i)
		if shardOf(c.t, shards, key).LeaderStore == store {
			return key
		}
	}
	c.t.Fatalf("store %d leads no shard", store)
	return ""
}

func shardOf(t *testing.T, shards []shard, key string) shard {
	t.Helper()
	hash := fmt.Sprintf("%08x", uint32(partition.Of([]byte(key))))
	for _, s := range shards {
		if s.RangeFirst <= hash && hash <= s.RangeLast {
			return s
		}
	}
	t.Fatalf("no shard holds %s", key)
	return shard{}
}

// awaitCaughtUp waits until all replicas of each shard have applied the same.
func (c *cluster) awaitCaughtUp() {
	c.t.Helper()
	var told string
	since := time.Now()
	eventually(c.t, time.Minute, "all replicas to have applied the same", func() error {
		var now strings.Builder
		for _, s := range c.shardList() {
			for _, r := range s.Replicas {
				if r.Applied != s.Replicas[0].Applied {
					return fmt.Errorf("shard %d: %+v", s.ID, s.Replicas)
				}
				fmt.Fprintln(&now, s.ID, r.Store, r.Applied)
			}
		}
		if now.String() != told {
			told, since = now.String(), time.Now()
		}
		if time.Since(since) < reportDelay {
			return errors.New("a report may still be on its way that says otherwise")
		}
		return nil
	})
}

// reportDelay exceeds the interval between a store's reports.
const reportDelay = 1500 * time.Millisecond

func (c *cluster) verify(input records) {
	c.t.Helper()
	begin := time.Now()
	said := c.ctl("kv", "verify", input.file)
	if want := fmt.Sprintf("%d records", input.lines); !strings.HasPrefix(strings.ReplaceAll(said, ",", ""), want) {
		c.t.Errorf("kv verify says %s, want %s", said, want)
	}
	c.t.Logf("kv verify says: %s (%v)", strings.TrimSpace(said), time.Since(begin).Round(time.Millisecond))
}

// scansLike compares what kv scan prints with what sort makes of the file.
func (c *cluster) scansLike(input records) {
	c.t.Helper()
	begin := time.Now()
	dir := c.t.TempDir()
	sorted, scanned := filepath.Join(dir, "sorted"), filepath.Join(dir, "scanned")
	sort := exec.Command("sort", "-o", sorted, input.file)
	sort.Env = append(os.Environ(), "LC_ALL=C")
	if out, err := sort.CombinedOutput(); err != nil {
		c.t.Fatalf("sort: %v\n%s", err, out)
	}
	// The probes of this test come last: nothing of the input begins with ~.
	script := fmt.Sprintf("%s kv scan --endpoints %s | grep -a -v '^~' > %s", built(c.t, "miructl"), c.router.addr, scanned)
	if out, err := exec.Command("/bin/sh", "-c", script).CombinedOutput(); err != nil {
		c.t.Fatalf("kv scan: %v\n%s", err, out)
	}
	if out, err := exec.Command("cmp", sorted, scanned).CombinedOutput(); err != nil {
		c.t.Errorf("safety violation: kv scan does not print what sort makes of the file: %v\n%s", err, out)
	}
	c.t.Logf("sort, kv scan and cmp took %v", time.Since(begin).Round(time.Millisecond))
}

// verifyNoticesOneByte shows that kv verify can fail: it plants a wrong value.
func (c *cluster) verifyNoticesOneByte(input records) {
	c.t.Helper()
	record := firstLine(c.t, input.file)
	key, value, _ := strings.Cut(record, "\t")
	c.ctl("kv", "put", key, value+"!")
	got := miructl(c.t, "", c.router.addr, "kv", "verify", input.file)
	if got.code != 6 || !strings.Contains(got.out, "line 1: "+key) || !strings.Contains(got.err, "1 difference") {
		c.t.Errorf("with one wrong value kv verify ends with %d and says\n%.500s%.500s", got.code, got.out, got.err)
	}
}

func firstLine(t *testing.T, file string) string {
	t.Helper()
	f, err := os.Open(file)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	text, err := io.ReadAll(io.LimitReader(f, 1<<20))
	if err != nil {
		t.Fatal(err)
	}
	line, _, _ := strings.Cut(string(text), "\n")
	return line
}

// page is what an HTTP server answers.
type page struct {
	code int
	body string
}

func get(url string) (page, error) {
	c := http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	r, err := c.Get(url)
	if err != nil {
		return page{}, err
	}
	defer r.Body.Close()
	body, err := io.ReadAll(r.Body)
	return page{r.StatusCode, string(body)}, err
}
