package etcdapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/tools/miruload/cluster"
	"github.com/miruvor/miruvor/tools/miruload/report"
	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/runner"
)

// TenantsStudy declares the command "miruload etcd-tenants".
func TenantsStudy(r *runner.Runner) runner.Study {
	s := &tenants{Runner: r}
	return runner.Study{
		Name:  "etcd-tenants",
		Short: "Measure many idle Kubernetes API servers in one cluster, and beside a greedy tenant",
		Long: `Gives each simulated API server an etcd of its own in one cluster, and one more a
cluster of three members of etcd. Compares their memory and CPU, and then adds a
tenant that sends all it can. Fails if an API server gets an error, loses a
connection or misses an event. 100 API servers need 19,500 open files and 16 GiB.`,
		Flags: func(f *runner.Flags) {
			f.StringVar(&s.etcd, "etcd", "etcd", "`program` of etcd; empty leaves it out")
			runner.Number(f, &s.apiServers, "api-servers", 100, "API servers, each with a namespace")
			runner.Number(f, &s.warmUp, "warm-up", 15*time.Second, "time between the start of the last API server and the first measurement")
			runner.Number(f, &s.Window, "window", 30*time.Second, "time of each of the two measurements")
		},
		Run: s.run,
	}
}

const (
	tenantRouters = 3
	// A router gets routerMiB, and serverMiB for each API server, as docs/operations/sizing.md advises.
	routerMiB, serverMiB = 1024, 20
	// starters is how many API servers start at once.
	starters = 4
	// otherFiles is for the open files of miruload that are not connections of a tenant.
	otherFiles = 100

	clientGCPercent = 300
)

type tenants struct {
	*runner.Runner
	etcd       string
	apiServers int
	warmUp     time.Duration

	// ours has the API servers of Miruvor. theirs has that of etcd, or is nil.
	ours, theirs           *fleet
	cost, requests, greedy result.Table
}

func (s *tenants) run(ctx context.Context) (*result.Study, error) {
	if err := errors.Join(runner.CheckEtcd(s.etcd), s.checkOpenFiles()); err != nil {
		return nil, err
	}
	study := &result.Study{Title: "Many etcds in one cluster", Intro: []string{fmt.Sprintf(
		"Three stores, %d routers and a placement driver serve %s, each in its own namespace. Three members of etcd serve one. All connections have mutual TLS. "+
			"An API server has %d connections and %d watches, and makes the requests of an idle control plane. Each measurement takes %v.",
		tenantRouters, plural.Of(s.apiServers, "simulated API server"), apiClients*tenantRouters, watchedResources, s.Window)}}
	s.cost = result.Table{Title: "Idle cost", Numbers: 1, Intro: "Memory is the resident memory of all servers at the end, and CPU is in percent of a core."}
	s.requests = result.Table{Title: "Requests of the API servers", Numbers: 3, Intro: "An event's latency begins with its update. " +
		"A consistent list reads the revision, and requests progress until its watch is there. All clients share one process."}
	s.greedy = result.Table{Title: "The greedy tenant", Numbers: 1, Intro: fmt.Sprintf(
		"It has the quotas %s, and repeats a refused request at once.", strings.Join(greedyQuotas, " "))}
	err := s.measure(ctx)
	for _, table := range []result.Table{s.cost, s.requests, s.greedy} {
		if len(table.Rows) > 0 {
			study.Tables = append(study.Tables, table)
		}
	}
	return study, err
}

func (s *tenants) checkOpenFiles() error {
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		return err
	}
	if need := uint64((s.apiServers+1)*apiClients*tenantRouters + greedyConnections + otherFiles); limit.Cur < need {
		return fmt.Errorf("the connections need %d open files, and the limit is %d: raise ulimit -n, or lower --api-servers", need, limit.Cur)
	}
	return nil
}

func (s *tenants) measure(ctx context.Context) error {
	// The clients take gigabytes, and a collection of those would add seconds to the latencies.
	defer debug.SetGCPercent(debug.SetGCPercent(clientGCPercent))
	greedy, err := s.start(ctx)
	if err != nil {
		return err
	}
	runtime.GC()
	if err := s.measureIdle(ctx); err != nil {
		return err
	}
	s.Say("measuring beside the greedy tenant")
	cost, err := runner.Charge(s.ours.cluster.Processes, func() error { return greedy.run(ctx, s.Window) })
	if err != nil {
		return err
	}
	s.addCost("Miruvor, with the greedy tenant", s.apiServers, cost, nil)
	s.ours.addRows(&s.requests, "with the greedy tenant")
	greedy.addRows(&s.greedy, s.Window)
	return s.ours.finish(ctx)
}

func (s *tenants) start(ctx context.Context) (*greedyTenant, error) {
	ours, err := s.StartDaemons(ctx, cluster.Layout{
		Stores: 3, Routers: tenantRouters, Shards: runner.Shards, Etcd: true, TLS: true, Flags: []string{"--tls-require-role"},
		RouterFlags: []string{fmt.Sprintf("--memory=%dMiB", routerMiB+serverMiB*s.apiServers)},
	})
	if err != nil {
		return nil, err
	}
	s.Say("creating %s", plural.Of(s.apiServers+1, "tenant"))
	greedy := &greedyTenant{}
	if greedy.login, err = s.createTenant(ctx, ours, "greedy"); err != nil {
		return nil, err
	}
	if _, err := ours.Miructl(ctx, s.BinDir, append([]string{"quota", "set", "--namespace=greedy"}, greedyQuotas...)...); err != nil {
		return nil, err
	}
	logins := make([]login, s.apiServers)
	for n := range logins {
		if logins[n], err = s.createTenant(ctx, ours, fmt.Sprint("k8s-", n+1)); err != nil {
			return nil, err
		}
	}
	if s.etcd != "" {
		theirs, err := s.Own(cluster.EtcdWithTLS(ctx, s.etcd))
		if err != nil {
			return nil, err
		}
		l, err := newLogin(theirs, theirs.TLS())
		if err != nil {
			return nil, err
		}
		if s.theirs, err = s.startFleet(ctx, "etcd", theirs, l); err != nil {
			return nil, err
		}
	}
	s.ours, err = s.startFleet(ctx, "Miruvor", ours, logins...)
	return greedy, err
}

// createTenant runs the command of the manual, and returns what its flags tell an API server.
func (s *tenants) createTenant(ctx context.Context, c *cluster.Cluster, name string) (login, error) {
	out, err := c.Miructl(ctx, s.BinDir, "namespace", "create", name, "--etcd", "--with-cert", filepath.Dir(c.TLS().CA), "--output=json")
	if err != nil {
		return login{}, err
	}
	var created struct {
		Flags []string `json:"kube_apiserver_flags"`
	}
	if err := json.Unmarshal(out, &created); err != nil {
		return login{}, fmt.Errorf("read the flags of tenant %s: %w", name, err)
	}
	flags := map[string]string{}
	for _, flag := range created.Flags {
		name, value, _ := strings.Cut(strings.TrimPrefix(flag, "--etcd-"), "=")
		flags[name] = value
	}
	return newLogin(c, tlsconfig.Files{CA: flags["cafile"], Cert: flags["certfile"], Key: flags["keyfile"]})
}

func newLogin(c *cluster.Cluster, files tlsconfig.Files) (login, error) {
	config, err := files.ClientConfig()
	return login{c.Endpoints("etcd"), config}, err
}

// startFleet starts an API server for each login. They stay silent until the fleet runs.
func (s *tenants) startFleet(ctx context.Context, name string, c *cluster.Cluster, logins ...login) (*fleet, error) {
	s.Say("starting %s on %s", plural.Of(len(logins), "API server"), name)
	f := newFleet(ctx, name, c, len(logins))
	s.Defer(f.close)
	group, starting := errgroup.WithContext(ctx)
	group.SetLimit(starters)
	for n, l := range logins {
		group.Go(func() error { return f.servers[n].start(starting, l) })
	}
	if err := group.Wait(); err != nil {
		return nil, fmt.Errorf("start an API server on %s: %w", name, err)
	}
	return f, nil
}

// measureIdle measures both systems at the same time.
func (s *tenants) measureIdle(ctx context.Context) error {
	fleets := []*fleet{s.ours}
	if s.theirs != nil {
		fleets = append(fleets, s.theirs)
	}
	for _, f := range fleets {
		f.run()
	}
	if err := runner.Sleep(ctx, s.warmUp); err != nil {
		return err
	}
	s.Say("measuring the idle API servers")
	costs := make([]runner.Cost, len(fleets))
	var group errgroup.Group
	for i, f := range fleets {
		f.forgetLatencies()
		group.Go(func() (err error) {
			costs[i], err = runner.Charge(f.cluster.Processes, func() error { return runner.Sleep(ctx, s.Window) })
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return err
	}
	for _, f := range fleets {
		f.addRows(&s.requests, "idle")
	}
	var etcd *runner.Cost
	if s.theirs != nil {
		etcd = &costs[1]
		s.addCost("etcd", 1, *etcd, nil)
	}
	s.addCost("Miruvor", s.apiServers, costs[0], etcd)
	for _, kind := range [][2]string{{"router", "routers"}, {"kvnode", "stores"}, {"pd", "placement driver"}} {
		var part runner.Cost
		for _, p := range costs[0].ByProcess {
			if p.Kind == kind[0] {
				part.CPU, part.RSSBytes = part.CPU+p.CPU, part.RSSBytes+p.RSSBytes
			}
		}
		s.addCost("its "+kind[1], s.apiServers, part, nil)
	}
	if s.theirs != nil { // Its errors are in the table, and are no fault of Miruvor.
		s.theirs.close()
		s.theirs.cluster.Stop()
	}
	return nil
}

func (s *tenants) addCost(system string, servers int, cost runner.Cost, etcd *runner.Cost) {
	percent := 100 * cost.CPU.Seconds() / s.Window.Seconds()
	var memoryRatio, cpuRatio float64
	if etcd != nil {
		memoryRatio = float64(cost.RSSBytes) / float64(etcd.RSSBytes) / float64(servers)
		cpuRatio = cost.CPU.Seconds() / etcd.CPU.Seconds() / float64(servers)
	}
	runner.AddRow(&s.cost, runner.Text("system", system), runner.Text("API servers", fmt.Sprint(servers)),
		runner.Text("memory", report.Bytes(cost.RSSBytes)), runner.Text("for each", report.Bytes(cost.RSSBytes/int64(servers))),
		runner.Text("memory / etcd", report.Figure(memoryRatio)),
		runner.Text("CPU %", report.Figure(percent)), runner.Text("for each", report.Figure(percent/float64(servers))),
		runner.Text("CPU / etcd", report.Figure(cpuRatio)))
}
