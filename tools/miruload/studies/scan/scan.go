// Package scan checks that the router's memory does not grow with the number of keys that a scan returns. It loads
// keys, and scans all of them once for each client protocol. Meanwhile it samples the router's resident memory.
//
// Every scan must return every key exactly once, in order.
package scan

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
	"golang.org/x/sync/errgroup"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/internal/usage"
	"github.com/miruvor/miruvor/tools/internal/workload"
	"github.com/miruvor/miruvor/tools/miruload/cluster"
	"github.com/miruvor/miruvor/tools/miruload/report"
	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/runner"
)

// Study declares the command `miruload scan`.
func Study(base *runner.Runner) runner.Study {
	r := &run{Runner: base}
	return runner.Study{
		Name:  "scan",
		Short: "Show that scans hold the router's memory flat",
		Long: `Starts a cluster of three stores below the directory for temporary files (TMPDIR;
5,000,000 keys take about 2 GB there), loads keys, and scans all of them by gRPC,
HTTP and the Redis protocol while it looks at the router's memory. Exit code 6 if
that grows by more than --most-growth.`,
		Flags: func(f *runner.Flags) {
			runner.Number(f, &r.Keys, "keys", 5_000_000, "keys to load")
			runner.Number(f, &r.KeyBytes, "key-size", 16, "`bytes` of a key")
			runner.Number(f, &r.ValueBytes, "value-size", 32, "`bytes` of a value")
			runner.Number(f, &r.MostGrowth, "most-growth", 64<<20, "`bytes` by which the router may grow during a scan")
		},
		Run: r.measure,
	}
}

type run struct {
	*runner.Runner
	Keys                 uint64
	KeyBytes, ValueBytes int
	// MostGrowth is how many bytes the router's memory may grow during a scan before the study fails. It must allow
	// for the buffers of one scan, and for garbage that Go has not collected yet.
	MostGrowth int64

	cluster *cluster.Cluster
	stored  uint64 // The number of keys that every scan must find.
	loading time.Duration
	passes  []*pass
}

// measure fills a cluster with keys, and scans them through each client protocol. If the router's memory has grown by
// more than r.MostGrowth, it returns the report together with a [runner.CheckError].
func (r *run) measure(ctx context.Context) (_ *result.Study, err error) {
	if r.cluster, err = r.StartMiruvor(ctx); err != nil {
		return nil, err
	}
	if err := r.load(ctx); err != nil {
		return nil, fmt.Errorf("load: %w", err)
	}
	var grown []error
	for _, w := range walks {
		p, err := r.scan(ctx, w)
		if err != nil {
			return nil, fmt.Errorf("scan by %s: %w", w.name, err)
		}
		if p.growth() > r.MostGrowth {
			grown = append(grown, fmt.Errorf("the router grew by %s during the scan by %s, more than %s",
				report.Bytes(p.growth()), w.name, report.Bytes(r.MostGrowth)))
		}
		r.passes = append(r.passes, p)
	}
	if len(grown) > 0 {
		return r.report(), runner.CheckError{Err: errors.Join(grown...)}
	}
	return r.report(), nil
}

const (
	loadBatch   = 512
	loadCallers = 8
)

// load writes the keys in batches, in scattered order.
func (r *run) load(ctx context.Context) error {
	keys, err := workload.NewKeys(r.KeyBytes, r.Keys)
	if err != nil {
		return err
	}
	kv, err := client.Open(ctx, r.cluster.Endpoints("miruvor")[0], client.Options{Timeout: time.Minute})
	if err != nil {
		return err
	}
	defer kv.Close()
	for _, err := range kv.Scan(ctx, client.Range{KeysOnly: true, Loose: true}) {
		if err != nil {
			return err
		}
		r.stored++ // count the sample keys that `miructl playground` creates, because the scans will find them too
	}
	begin := time.Now()
	var next atomic.Uint64
	group, ctx := errgroup.WithContext(ctx)
	for range loadCallers {
		group.Go(func() error {
			for {
				first := next.Add(loadBatch) - loadBatch
				if first >= r.Keys {
					return nil
				}
				if err := r.write(ctx, kv, keys, first, min(first+loadBatch, r.Keys)); err != nil {
					return err
				}
			}
		})
	}
	if err := group.Wait(); err != nil {
		return err
	}
	r.loading, r.stored = time.Since(begin), r.stored+r.Keys
	r.Say("loaded %s keys in %v: %s per second", report.Count(float64(r.Keys)), r.loading.Round(time.Second), report.Count(float64(r.Keys)/r.loading.Seconds()))
	return nil
}

func (r *run) write(ctx context.Context, kv *client.Client, keys workload.Keys, first, end uint64) error {
	var puts []client.Op
	for index := first; index < end; index++ {
		value := make([]byte, r.ValueBytes)
		workload.Filler(value, index)
		puts = append(puts, client.PutOp(keys.Key(index), value))
	}
	for attempt := 0; ; attempt++ {
		err := runner.WriteBatch(ctx, kv, puts)
		if err == nil || ctx.Err() != nil || attempt == loadAttempts {
			return err
		}
		_ = runner.Sleep(ctx, time.Duration(attempt+1)*loadPause) // If ctx has ended, the next attempt fails and reports that.
	}
}

// These constants control the retries while the keys are loaded before the scans. A batch can fail if the stores are
// overloaded, and writing it twice does no harm.
const (
	loadAttempts = 20
	loadPause    = 50 * time.Millisecond
)

// pass holds the results of one scan of all keys, including samples of the router's resident memory.
type pass struct {
	name   string
	took   time.Duration
	keys   uint64
	before int64 // the router's resident bytes when the scan began
	seen   []sample
}

// sample is one measurement of the router's resident memory during a scan.
type sample struct {
	keys     uint64 // the number of keys scanned at the time of the sample
	resident int64
}

const lookEvery = 100 * time.Millisecond

// scan reads all keys through one client protocol, and samples the router's memory meanwhile.
func (r *run) scan(ctx context.Context, w walk) (*pass, error) {
	ready, err := r.cluster.Ready()
	if err != nil {
		return nil, err
	}
	var router []usage.Process
	for _, p := range ready.Processes() {
		if p.Kind == "router" {
			router = append(router, p)
		}
	}
	p := &pass{name: w.name}
	if p.before, err = resident(router); err != nil {
		return nil, err
	}
	var passed atomic.Uint64
	watched, stop := context.WithCancel(ctx)
	var watching sync.WaitGroup
	watching.Go(func() { p.watch(watched, router, &passed) })
	defer watching.Wait()
	defer stop()
	begin := time.Now()
	err = w.do(ctx, r.cluster.Endpoints(w.target)[0], ascending(&passed))
	p.took, p.keys = time.Since(begin), passed.Load()
	stop()
	watching.Wait()
	switch {
	case err != nil:
		return nil, fmt.Errorf("after %s: %w", plural.Of(p.keys, "key"), err)
	case p.keys != r.stored:
		return nil, fmt.Errorf("found %d of %s", p.keys, plural.Of(r.stored, "key"))
	}
	r.Say("scanned %s keys by %s in %v: the router grew by %s", report.Count(float64(p.keys)), p.name, p.took.Round(time.Second), report.Bytes(p.growth()))
	return p, nil
}

// ascending returns a callback that counts keys, and fails unless each key is greater than the previous key.
func ascending(passed *atomic.Uint64) func(key []byte) error {
	var last []byte
	return func(key []byte) error {
		if last != nil && bytes.Compare(key, last) <= 0 {
			return fmt.Errorf("%q comes behind %q", key, last)
		}
		last = append(last[:0], key...)
		passed.Add(1)
		return nil
	}
}

// watch samples the router's memory until ctx ends.
func (p *pass) watch(ctx context.Context, router []usage.Process, passed *atomic.Uint64) {
	look := time.NewTicker(lookEvery)
	defer look.Stop()
	for {
		select {
		case <-look.C:
		case <-ctx.Done():
			return
		}
		if bytes, err := resident(router); err == nil {
			p.seen = append(p.seen, sample{passed.Load(), bytes})
		}
	}
}

func resident(processes []usage.Process) (sum int64, err error) {
	samples, err := usage.Take(processes)
	for _, s := range samples {
		sum += s.RSSBytes
	}
	return sum, err
}

// peak returns the router's highest resident memory during one part of the scan: while the number of scanned keys was
// in [first, end).
func (p *pass) peak(first, end uint64) int64 {
	most := p.before
	for _, m := range p.seen {
		if m.keys >= first && m.keys < end {
			most = max(most, m.resident)
		}
	}
	return most
}

// growth returns the largest increase of the router's memory during the scan.
func (p *pass) growth() int64 { return p.peak(0, p.keys+1) - p.before }

// walk is a way to scan all keys through one protocol. The function "do" runs the scan, and calls "see" for each key.
type walk struct {
	name, target string
	do           func(ctx context.Context, addr string, see func(key []byte) error) error
}

var walks = []walk{
	{"gRPC", "miruvor", byGRPC},
	{"HTTP", "miruvor-http", byHTTP},
	{"SCAN of Redis", "miruvor-redis", byRedis},
}

// byGRPC reads all keys and values with one Scan of the Go client.
func byGRPC(ctx context.Context, addr string, see func([]byte) error) error {
	kv, err := client.Open(ctx, addr, client.Options{})
	if err != nil {
		return err
	}
	defer kv.Close()
	for record, err := range kv.Scan(ctx, client.Range{Loose: true}) {
		if err == nil {
			err = see(record.Key)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// byHTTP scans all keys with a single request to the HTTP API, and passes each key to the callback. The response has
// one line of JSON per key.
func byHTTP(ctx context.Context, addr string, see func([]byte) error) error {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+addr+"/v1/scan", nil)
	if err != nil {
		return err
	}
	r.Header.Set("Accept", "application/x-ndjson")
	c := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	answer, err := c.Do(r)
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusOK {
		// Ignore a read error, because even a partial body is good enough for the error message.
		said, _ := io.ReadAll(io.LimitReader(answer.Body, maxLine))
		return fmt.Errorf("%s: %s", answer.Status, said)
	}
	lines := bufio.NewScanner(answer.Body)
	lines.Buffer(nil, maxLine)
	for lines.Scan() {
		var line struct {
			Key   *string         `json:"key"`
			Error json.RawMessage `json:"error"`
		}
		if err := json.Unmarshal(lines.Bytes(), &line); err != nil {
			return err
		}
		if line.Error != nil {
			return fmt.Errorf("the scan ended with %s", line.Error)
		}
		if line.Key == nil {
			return fmt.Errorf("a line without a key: %s", lines.Bytes())
		}
		if err := see([]byte(*line.Key)); err != nil {
			return err
		}
	}
	return lines.Err()
}

// maxLine bounds a line of a scan's HTTP response. It has room for the largest record in JSON.
const maxLine = 16 << 20

// scanCount is the COUNT of each SCAN.
const scanCount = 1000

// byRedis repeats SCAN until the cursor is 0.
func byRedis(ctx context.Context, addr string, see func([]byte) error) (err error) {
	c := redis.NewClient(runner.RedisOptions(addr, 1))
	defer func() { err = errors.Join(err, c.Close()) }()
	cursor := uint64(0)
	for {
		keys, next, err := c.Scan(ctx, cursor, "", scanCount).Result()
		if err != nil {
			return err
		}
		for _, key := range keys {
			if err := see([]byte(key)); err != nil {
				return err
			}
		}
		if next == 0 {
			return nil
		}
		cursor = next
	}
}

func (r *run) report() *result.Study {
	memory := result.Chart{Title: "Memory of the router over keys scanned", X: "keys", Y: "MiB resident"}
	figures := result.Table{
		Title: "The router during each scan",
		Intro: "An unbounded buffer would grow with the keys: compare the first tenth of them with the rest.",
		Header: []string{
			"scan", "keys per second", "resident before", "most in the first tenth", "most in the rest", "growth",
		},
		Numbers: 1,
	}
	for _, p := range r.passes {
		figures.Rows = append(figures.Rows, []string{
			p.name, report.Count(float64(p.keys) / p.took.Seconds()), report.Bytes(p.before),
			report.Bytes(p.peak(0, p.keys/10)), report.Bytes(p.peak(p.keys/10, p.keys+1)), report.Bytes(p.growth()),
		})
		for _, m := range p.seen {
			memory.Add(p.name, float64(m.keys), float64(m.resident)/(1<<20))
		}
	}
	return &result.Study{
		Title: "Scans of " + report.Count(float64(r.Keys)) + " keys",
		Intro: []string{
			fmt.Sprintf("Keys of %d B with values of %d B on three stores with 16 shards, loaded in %v in batches of %d.",
				r.KeyBytes, r.ValueBytes, r.loading.Round(time.Second), loadBatch),
			fmt.Sprintf("Each scan goes through all keys: one Scan of the Go client, one request of HTTP that is answered in lines, and SCAN with COUNT %d. "+
				"Every scan found every key, once and in order. The router may grow by %s.", scanCount, report.Bytes(r.MostGrowth)),
		},
		Tables: []result.Table{figures},
		Charts: []result.Chart{memory},
	}
}
