package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"
)

// Each daemon serves its status pages, stops under load with exit code 0 within 5 s, and
// restarts.
func TestEndToEndDaemonsServeStatusAndStopGracefully(t *testing.T) {
	t.Parallel()
	c := planCluster(t, 3, 16)
	c.router.spec.Args = append(c.router.spec.Args, "--etcd-addr=127.0.0.1:0")
	c.begin()
	input := smallInput(t, 3_000)
	for _, p := range c.all() {
		p.checkStatusPages()
	}
	c.checkDocumentedMetrics()

	for _, p := range c.all() {
		load := c.beginLoad(input, "--inflight", "16")
		if how := p.stop(); how != "exit status 0" {
			t.Errorf("%s ended with %s", p.spec.Name, how)
		}
		p.start()
		eventually(t, 30*time.Second, p.spec.Name+" to be ready", p.ready)
		load.wait()
	}
	c.awaitHealthy()
	c.verify(input)

	// Stop all at once, as a machine shutdown does.
	for _, p := range c.all() {
		if how := p.stop(); how != "exit status 0" {
			t.Errorf("%s ended with %s", p.spec.Name, how)
		}
	}
	for _, p := range c.all() {
		p.start()
	}
	c.awaitHealthy()
	c.verify(input)
}

// checkStatusPages reads each page of the metrics port.
func (p *process) checkStatusPages() {
	p.t.Helper()
	for path, want := range map[string]string{
		"/healthz":                       "ok",
		"/readyz":                        "ready",
		"/metrics":                       "miruvor_build_info",
		"/version":                       "go1.",
		"/debug/pprof/":                  "goroutine",
		"/debug/pprof/goroutine?debug=1": "goroutine profile: total",
	} {
		page, err := get("http://" + p.metrics + path)
		if err != nil || page.code != 200 || !strings.Contains(page.body, want) {
			p.t.Errorf("%s%s: %v, %d, no %q in\n%.300s", p.spec.Name, path, err, page.code, want, page.body)
		}
	}
}

// checkDocumentedMetrics looks for the metrics that alerts and docs name.
func (c *cluster) checkDocumentedMetrics() {
	c.t.Helper()
	c.ctl("namespace", "create", "etcd", "--etcd")
	c.ctl("quota", "set", "--namespace", "etcd", "--storage", "1GiB")
	var all strings.Builder
	eventually(c.t, time.Minute, "the metrics of an etcd", func() error {
		all.Reset()
		for _, p := range c.all() {
			page, err := get("http://" + p.metrics + "/metrics")
			if err != nil {
				return err
			}
			all.WriteString(page.body)
		}
		if !strings.Contains(all.String(), "\nmiruvor_pd_namespace_etcd_revision{") {
			return errors.New("no router has reported its revision")
		}
		return nil
	})
	for _, file := range []string{"prometheus/alerts.yml", "../docs/operations/monitoring.md"} {
		names := regexp.MustCompile(`\b(miruvor|process)_[a-z_]+`).FindAllString(deployed(c.t, file), -1)
		if len(names) == 0 {
			c.t.Errorf("%s names no metric", file)
		}
		for _, name := range names {
			if !strings.Contains(all.String(), "\n"+name+" ") && !strings.Contains(all.String(), "\n"+name+"{") {
				c.t.Errorf("%s names %s, which no process has", file, name)
			}
		}
	}
	for _, series := range regexp.MustCompile(`miruvor_\w+\{state="\w+"`).FindAllString(strings.Join(readLines(c.t, alertCases), "\n"), -1) {
		if !strings.Contains(all.String(), "\n"+series) {
			c.t.Errorf("%s assumes %s}, which no process has", alertCases, series)
		}
	}
}

// Every binary says which release, commit and formats it is.
func TestEndToEndEveryBinaryPrintsItsVersion(t *testing.T) {
	t.Parallel()
	line := regexp.MustCompile(`^[a-z-]+ \S+ \(commit \S+, go1\.\d+\S*, linux/\w+\)`)
	for name, formats := range map[string][]string{
		"miructl": nil, "miruvor-router": nil, "miruload": nil, "miruchaos": nil, "simulator": nil,
		"miruvor-pd": {"etcd records format 16", "feature level 16"},
		"miruvor-kvnode": {
			"RocksDB ", "log entries format 17", "log files format 1", "store records format 1",
			"applied state format 8", "ancestries format 2", "etcd namespaces format 1", "database format 2",
		},
	} {
		out, err := exec.Command(built(t, name), "--version").CombinedOutput()
		if err != nil || !line.Match(out) || !strings.HasPrefix(string(out), name+" ") {
			t.Errorf("%s --version: %v\n%s", name, err, out)
		}
		for _, want := range formats {
			if !strings.Contains(string(out), want) {
				t.Errorf("%s --version does not say %q:\n%s", name, want, out)
			}
		}
	}
}

// A store has about as many goroutines with 16 shards as with 64 or 256.
func TestEndToEndGoroutinesDoNotGrowWithShards(t *testing.T) {
	t.Parallel()
	few, shards := goroutinesOfAStore(t, 16), 64
	if os.Getenv("E2E_FULL") != "" {
		shards = 256
	}
	many := goroutinesOfAStore(t, shards)
	t.Logf("a store has %d goroutines with 16 shards, %d with %d", few, many, shards)
	// Connections come and go.
	if many > few+10 {
		t.Errorf("a store has %d goroutines with 16 shards and %d with %d", few, many, shards)
	}
}

func goroutinesOfAStore(t *testing.T, shards int) int {
	t.Helper()
	c := startCluster(t, 3, shards, "--max-replicas=300")
	defer killAll(c.all()...)
	kv := c.open()
	defer kv.Close()
	for i := range 200 { // one key or more in most shards
		if _, err := kv.Put(context.Background(), fmt.Append(nil, i), nil); err != nil {
			t.Fatal(err)
		}
	}
	page, err := get("http://" + c.stores[0].metrics + "/debug/pprof/goroutine?debug=1")
	if err != nil {
		t.Fatal(err)
	}
	n := 0
	if _, err := fmt.Sscanf(page.body, "goroutine profile: total %d", &n); err != nil {
		t.Fatalf("%v in %.80s", err, page.body)
	}
	return n
}
