package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"image"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/tools/internal/proc"
)

// To add a panel, copy one at the end of deploy/grafana/miruvor.json and give it the next id and a
// free gridPos. If its metric appears only after an event, cause that event in causeEvents.

type dashboardPanel struct {
	ID                       int
	Type, Title, Description string
	GridPos                  struct{ X, Y, W, H int }
	Targets                  []struct{ Expr string }
}

func dashboardPanels(t *testing.T) []dashboardPanel {
	var dashboard struct{ Panels []dashboardPanel }
	if err := json.Unmarshal([]byte(deployed(t, "grafana/miruvor.json")), &dashboard); err != nil || len(dashboard.Panels) == 0 {
		t.Fatalf("%d panels, %v", len(dashboard.Panels), err)
	}
	return dashboard.Panels
}

func TestDashboardPanelsAreDescribedAndDoNotOverlap(t *testing.T) {
	panels := dashboardPanels(t)
	area := func(p dashboardPanel) image.Rectangle {
		return image.Rect(0, 0, p.GridPos.W, p.GridPos.H).Add(image.Pt(p.GridPos.X, p.GridPos.Y))
	}
	for i, p := range panels {
		if p.Type != "row" && (p.Description == "" || len(p.Targets) == 0) {
			t.Errorf("%q needs a description and a query", p.Title)
		}
		if area(p).Empty() || area(p).Max.X > 24 {
			t.Errorf("%q does not fit into the 24 columns", p.Title)
		}
		for _, earlier := range panels[:i] {
			if earlier.ID == p.ID || area(earlier).Overlaps(area(p)) {
				t.Errorf("%q has the id or the place of %q", p.Title, earlier.Title)
			}
		}
	}
}

func TestEndToEndEveryQueryOfTheDashboardReturnsData(t *testing.T) {
	t.Parallel()
	c := planCluster(t, 3, 2)
	etcd := freeAddrs(t, 1)[0]
	c.router.spec.Args = append(c.router.spec.Args, "--etcd-addr="+etcd, "--admin-actions") // the latter for miructl client kill
	prometheus := startPrometheus(t, c.all())                                               // first, because it finds its targets only after 5 s
	c.begin()
	redis := redistest.Dial(t, c.router.redis)
	c.causeEvents(redis)
	eventually(t, 25*time.Second, "data in every panel", func() (err error) {
		redis.Do("incr", "counter")
		redis.Do("get", "counter")
		if response, err := http.Post("http://"+etcd+"/v3/kv/range", "application/json", strings.NewReader(`{"key":"aw=="}`)); err == nil {
			response.Body.Close()
		}
		for _, p := range dashboardPanels(t) {
			for _, target := range p.Targets {
				if cause := prometheus.check(target.Expr); cause != nil {
					return fmt.Errorf("panel %q: %w", p.Title, cause)
				}
			}
		}
		return nil
	})

	for _, planted := range []string{
		"sum(rate(miruvor_router_reqests_total[$__rate_interval]))",
		"sum(miruvor_pd_router) or vector(0)",
		`miruvor_pd_shards{which="every"}`,
		"miruvor_pd_routers * 0 / 0",
		"sum(miruvor_pd_routers",
	} {
		if prometheus.check(planted) == nil {
			t.Errorf("the check accepts %s", planted)
		}
	}
	t.Run("miructl finds and ends the client", func(t *testing.T) { (&cluster{t: t, router: c.router}).findAndKill(redis) })
}

// causeEvents creates the series that an idle cluster lacks.
func (c *cluster) causeEvents(redis *redistest.Conn) {
	redis.Do("set", "text", "a")
	redis.Do("incr", "text") // a failure
	c.ctl("shard", "transfer-leader", "1", "--wait")
	c.ctl("namespace", "create", "etcd", "--etcd")
}

func (c *cluster) findAndKill(redis *redistest.Conn) {
	redis.Do("client", "setname", "counting")
	for range 10 {
		redis.Do("incr", "counter")
	}
	for _, step := range [][2]string{
		{"top --limit 1", "\ncounter "}, {"client ls --protocol redis", " counting "}, {"client kill --name counting", "closed 1 connection\n"},
	} {
		out := c.ctl(strings.Fields(step[0])...)
		c.t.Logf("miructl %s\n%s", step[0], out)
		if !strings.Contains(out, step[1]) {
			c.t.Errorf("miructl %s does not say %q", step[0], step[1])
		}
	}
	if reply, err := redis.Read(); err == nil {
		c.t.Errorf("the connection is open: %q", reply)
	}
}

// prometheusServer is the address of a running Prometheus.
type prometheusServer string

func startPrometheus(t *testing.T, processes []*process) prometheusServer {
	path, err := exec.LookPath("prometheus")
	if err != nil {
		const why = "THE DASHBOARD IS NOT TESTED: prometheus is not installed; scripts/e2e-tools installs it"
		fmt.Fprintln(os.Stderr, why)
		t.Skip(why)
	}
	config := "global: {scrape_interval: 500ms}\nscrape_configs:\n"
	for _, p := range processes {
		config += fmt.Sprintf("  - {job_name: %q, static_configs: [{targets: [%q]}]}\n", p.spec.Name, p.metrics)
	}
	dir, addr := t.TempDir(), fmt.Sprint("127.0.0.1:", freePorts(t, 1)[0])
	file := filepath.Join(dir, "prometheus.yml")
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	p := &process{t: t, spec: proc.Spec{
		Name: "prometheus", Path: path, Log: filepath.Join(dir, "log"),
		Args: []string{"--config.file=" + file, "--storage.tsdb.path=" + filepath.Join(dir, "data"), "--web.listen-address=" + addr},
	}}
	p.start()
	return prometheusServer(addr)
}

var (
	grafanaVariables = strings.NewReplacer("$__rate_interval", "1m", "$job", ".*")
	metricInQuery    = regexp.MustCompile(`\b(miruvor|process|go)_\w+`)
)

// check requires a number from a query, and from each metric in it: "or" would hide a wrong name.
func (p prometheusServer) check(query string) (err error) {
	for _, part := range append(metricInQuery.FindAllString(query, -1), query) {
		err = errors.Join(err, p.returnsNumber(grafanaVariables.Replace(part)))
	}
	return err
}

func (p prometheusServer) returnsNumber(query string) error {
	page, err := get("http://" + string(p) + "/api/v1/query?query=" + url.QueryEscape(query))
	if err != nil {
		return err
	}
	var response struct {
		Data struct{ Result []struct{ Value [2]any } }
	}
	if err := json.Unmarshal([]byte(page.body), &response); err != nil {
		return fmt.Errorf("%w in %s", err, page.body)
	}
	for _, series := range response.Data.Result {
		if series.Value[1] != "NaN" {
			return nil
		}
	}
	return fmt.Errorf("%s returns no number: %s", query, page.body)
}
