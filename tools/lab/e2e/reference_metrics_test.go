package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
)

const metricsIntroduction = "Each daemon serves these metrics at `/metrics` on its [metrics port](configuration.md#metrics-and-profiles), " +
	"beside the usual `go_*`,\n" +
	"`process_*` and `promhttp_*`. [Monitoring](../operations/monitoring.md) says which to watch.\n\n" +
	"A metric with labels may be absent until its first event. Only the leading placement driver exports the gauges of the cluster."

var metricHelpInSource = regexp.MustCompile(`\bHelp: +"([^"\\]+)"`)

func TestReferenceOfMetricsIsCurrent(t *testing.T) {
	c := planCluster(t, 3, 3, fewReplicas)
	c.router.spec.Args = append(c.router.spec.Args, "--sentinel-addr=127.0.0.1:0", "--etcd-addr=127.0.0.1:0")
	c.begin()
	// Some metrics appear with the first operation or HTTP request.
	c.rotateLeaders(0)
	c.rotateLeaders(1)
	c.ctl("namespace", "create", "cache")
	c.ctl("quota", "set", "--namespace", "cache", "--storage", "1MiB", "--evict", "allkeys-lru")
	c.ctl("namespace", "create", "etcd", "--etcd")
	var pd, store, router metricRows
	eventually(t, time.Minute, "each metric of the source to be exported", func() error {
		if _, err := get("http://" + c.router.http + "/v1/kv/key"); err != nil {
			return err
		}
		pd, store, router = scrape(t, c.pd), scrape(t, c.stores[0]), scrape(t, c.router)
		if pd["miruvor_pd_namespace_keys"] == nil || pd["miruvor_pd_namespace_etcd_revision"] == nil {
			return errors.New("the placement driver has no count of the namespaces")
		}
		return checkAllExported(fmt.Sprint(pd, store, router))
	})

	shared := metricRows{}
	for name, row := range pd {
		if store[name] != nil && router[name] != nil {
			shared[name] = row
		}
	}
	page := newReferencePage("Metrics", "the /metrics of a cluster", metricsIntroduction)
	page.metrics("All daemons", shared, nil)
	page.metrics("miruvor-pd", pd, shared)
	page.metrics("miruvor-kvnode", store, shared)
	page.metrics("miruvor-router", router, shared)
	page.check(t, "metrics.md")
}

// metricRows maps the name of a metric to its cells.
type metricRows map[string][]string

func scrape(t *testing.T, p *process) metricRows {
	response, err := get("http://" + p.metrics + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	parser := expfmt.NewTextParser(model.UTF8Validation)
	families, err := parser.TextToMetricFamilies(strings.NewReader(response.body))
	if err != nil {
		t.Fatal(err)
	}
	rows := metricRows{}
	for name, family := range families {
		if !strings.HasPrefix(name, "miruvor_") {
			continue
		}
		var labels []string
		for _, label := range family.Metric[0].Label {
			labels = append(labels, markdownCode(label.GetName()))
		}
		slices.Sort(labels)
		rows[name] = []string{markdownCode(name), strings.ToLower(family.GetType().String()), strings.Join(labels, ", "), markdownText(family.GetHelp())}
	}
	return rows
}

// checkAllExported looks for each Help field of the source in the scraped text, because a vector
// without samples is not exported.
func checkAllExported(scraped string) error {
	var missing []error
	root := os.DirFS("../../..")
	for _, dir := range []string{"internal", "kvnode", "pd", "router"} {
		missing = append(missing, fs.WalkDir(root, dir, func(name string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") {
				return err
			}
			source, err := fs.ReadFile(root, name)
			if !bytes.Contains(source, []byte("prometheus.")) {
				return err
			}
			for _, help := range metricHelpInSource.FindAllSubmatch(source, -1) {
				if !strings.Contains(scraped, markdownText(string(help[1]))) {
					missing = append(missing, fmt.Errorf("%s: %q has no sample: start it at 0, or cause its event in this test", name, help[1]))
				}
			}
			return nil
		}))
	}
	return errors.Join(missing...)
}

func (p *referencePage) metrics(heading string, rows, except metricRows) {
	p.paragraph("## " + heading)
	p.table("metric", "type", "labels", "meaning")
	for _, name := range slices.Sorted(maps.Keys(rows)) {
		if except[name] == nil {
			p.row(rows[name]...)
		}
	}
}
