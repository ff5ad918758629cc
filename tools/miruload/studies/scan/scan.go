// Package scan shows that a scan holds the router's memory flat, however many
// keys it passes: it loads keys, goes through all of them by each protocol, and
// looks at what the router has resident meanwhile.
//
// It starts the cluster that it measures. Every scan must find every key, once
// and in order.
package scan

import (
	"bufio"
	"bytes"
	"cmp"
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
	"github.com/redis/go-redis/v9/maintnotifications"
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

// Config says how much there is to be scanned, and what a scan may take.
type Config struct {
	*runner.Runner
	// Keys to load. Default 5,000,000.
	Keys uint64
	// KeyBytes and ValueBytes are the sizes. Default 16 and 32.
	KeyBytes, ValueBytes int
	// MostGrowth is by how many bytes the router's memory may grow during a scan.
	// Default 64 MiB: the garbage collector's slack and one scan's window.
	MostGrowth int64
}

func (c Config) withDefaults() Config {
	c.Keys = cmp.Or(c.Keys, 5_000_000)
	c.KeyBytes = cmp.Or(c.KeyBytes, 16)
	c.ValueBytes = cmp.Or(c.ValueBytes, 32)
	c.MostGrowth = cmp.Or(c.MostGrowth, 64<<20)
	return c
}

func (c Config) validate() error {
	if c.ValueBytes < 0 || c.MostGrowth < 0 {
		return fmt.Errorf("values of %d bytes and a growth of %d: neither can be negative", c.ValueBytes, c.MostGrowth)
	}
	return nil
}

// Report is the result of Run.
type Report struct {
	Study *result.Study
	// Grown says which scans took more memory than they may, nil if none did.
	Grown error
}

// Run loads a cluster of three stores, scans it by each protocol, and stops it.
func Run(ctx context.Context, c Config) (*Report, error) {
	c = c.withDefaults()
	if err := c.validate(); err != nil {
		return nil, err
	}
	running, err := c.StartMiruvor(ctx)
	if err != nil {
		return nil, err
	}
	r := &run{Config: c, cluster: running}
	if err := r.load(ctx); err != nil {
		return nil, fmt.Errorf("load: %w", err)
	}
	var grown []error
	for _, w := range walks {
		p, err := r.scan(ctx, w)
		if err != nil {
			return nil, fmt.Errorf("scan by %s: %w", w.name, err)
		}
		if p.growth() > c.MostGrowth {
			grown = append(grown, fmt.Errorf("the router grew by %s during the scan by %s, more than %s",
				report.Bytes(p.growth()), w.name, report.Bytes(c.MostGrowth)))
		}
		r.passes = append(r.passes, p)
	}
	return &Report{r.study(), errors.Join(grown...)}, nil
}

// run holds the state and results of Run.
type run struct {
	Config
	cluster *cluster.Cluster
	there   uint64 // keys that every scan must find
	loading time.Duration
	passes  []*pass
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
	for _, err := range kv.Scan(ctx, client.Range{KeysOnly: true}) {
		if err != nil {
			return err
		}
		r.there++ // what a playground has from the beginning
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
	r.loading, r.there = time.Since(begin), r.there+r.Keys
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
		err := all(kv.BatchWrite(ctx, puts...))
		if err == nil || ctx.Err() != nil || attempt == loadAttempts {
			return err
		}
		_ = runner.Sleep(ctx, time.Duration(attempt+1)*loadPause) // the next attempt sees the end of ctx
	}
}

// Batches are idempotent, and are retried with backoff if the stores are overloaded.
const (
	loadAttempts = 20
	loadPause    = 50 * time.Millisecond
)

// all is nil if every write of a batch was done.
func all(outcomes []client.Outcome, err error) error {
	for _, o := range outcomes {
		err = errors.Join(err, o.Err)
		if err != nil {
			return err
		}
	}
	return err
}

// pass is one scan of everything, and what the router had resident meanwhile.
type pass struct {
	name   string
	took   time.Duration
	keys   uint64
	before int64 // resident bytes when it began
	seen   []sample
}

// sample is one measurement of the router.
type sample struct {
	keys     uint64 // that had passed
	resident int64
}

const lookEvery = 100 * time.Millisecond

// scan goes through all keys one way.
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
	case p.keys != r.there:
		return nil, fmt.Errorf("found %d of %s", p.keys, plural.Of(r.there, "key"))
	}
	r.Say("scanned %s keys by %s in %v: the router grew by %s", report.Count(float64(p.keys)), p.name, p.took.Round(time.Second), report.Bytes(p.growth()))
	return p, nil
}

// ascending counts keys that come in order, each once.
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

// watch looks at the router until ctx ends.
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

// peak is the maximum resident memory while keys [first, end) were scanned.
func (p *pass) peak(first, end uint64) int64 {
	most := p.before
	for _, m := range p.seen {
		if m.keys >= first && m.keys < end {
			most = max(most, m.resident)
		}
	}
	return most
}

// growth is by how much the router grew at most.
func (p *pass) growth() int64 { return p.peak(0, p.keys+1) - p.before }

// walk goes through all keys of a store and shows each to see.
type walk struct {
	name, target string
	do           func(ctx context.Context, addr string, see func(key []byte) error) error
}

var walks = []walk{
	{"gRPC", "miruvor", byGRPC},
	{"HTTP", "miruvor-http", byHTTP},
	{"SCAN of Redis", "miruvor-redis", byRedis},
}

// byGRPC is one Scan with values.
func byGRPC(ctx context.Context, addr string, see func([]byte) error) error {
	kv, err := client.Open(ctx, addr, client.Options{})
	if err != nil {
		return err
	}
	defer kv.Close()
	for record, err := range kv.Scan(ctx, client.Range{}) {
		if err == nil {
			err = see(record.Key)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// byHTTP is one request, answered in lines.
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
		said, _ := io.ReadAll(io.LimitReader(answer.Body, maxLine)) // what can be had of it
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

// maxLine has room for the largest record as JSON writes it.
const maxLine = 16 << 20

// scanCount is the COUNT of each SCAN.
const scanCount = 1000

// byRedis is a SCAN after another.
func byRedis(ctx context.Context, addr string, see func([]byte) error) (err error) {
	c := redis.NewClient(&redis.Options{
		Addr: addr, MaxRetries: -1, DisableIdentity: true,
		MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
	})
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

// study builds the report of the scans.
func (r *run) study() *result.Study {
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
	s := &result.Study{
		Title: "Scans of " + report.Count(float64(r.Keys)) + " keys",
		Intro: []string{
			fmt.Sprintf("Keys of %d B with values of %d B on three stores with 16 shards, loaded in %v in batches of %d.", r.KeyBytes, r.ValueBytes, r.loading.Round(time.Second), loadBatch),
			fmt.Sprintf("Each scan goes through all keys: one Scan of the Go client, one request of HTTP that is answered in lines, and SCAN with COUNT %d. "+
				"Every scan found every key, once and in order. The router may grow by %s.", scanCount, report.Bytes(r.MostGrowth)),
		},
		Tables: []result.Table{figures},
		Charts: []result.Chart{memory},
	}
	return s
}
