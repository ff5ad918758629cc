package bundle_test

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/process/flagconfig"
	"github.com/miruvor/miruvor/internal/process/memory"
	"github.com/miruvor/miruvor/tools/miructl/bundle"
)

var k8s = bundle.EtcdOptions{Namespace: "k8s"}

func changeEtcd(dir bundle.Dir, o bundle.EtcdOptions) *bundle.Bundle {
	must(dir.Init(strings.Fields(threeHosts), bundle.Options{Etcd: o}))
	return bundleOf(dir, "10.0.0.1")
}

func TestAClusterHasNoPortForEtcdUnlessItAsks(t *testing.T) {
	dir := newCluster(t, threeHosts, bundle.Options{})
	installed(t, dir, "10.0.0.1").expect(t, config, "!etcd")
	if plan := contents(string(dir))["/cluster.json"]; strings.Contains(plan, `"etcd"`) {
		t.Errorf("the plan is %s", plan)
	}
}

func TestThePortForEtcdTakesNoMemoryFromRedis(t *testing.T) {
	without, with := newCluster(t, threeHosts, bundle.Options{}), newCluster(t, threeHosts, bundle.Options{Etcd: k8s})
	for _, mib := range []memory.Size{1280, 3000, 4096, 8192, 65536} {
		divide := func(dir bundle.Dir, r memory.Router) (bundle.Shares, memory.Size) {
			m := newMachine(t, "10.0.0.1")
			m.Memory = mib * memory.MiB
			shares := *must(m.install(bundleOf(dir, "10.0.0.1"))).Memory
			r.Divide(shares.Router)
			return shares, r.Redis
		}
		before, want := divide(without, memory.Router{})
		after, got := divide(with, memory.Router{Etcd: true})
		if got < want || after.Store+after.Router != before.Store+before.Router || 5*after.Router > 7*before.Router {
			t.Errorf("%+v leave %v for Redis, and %+v with the port leave %v", before, want, after, got)
		}
	}
}

func TestThePortForEtcdOpensAndClosesLaterWithoutARestart(t *testing.T) {
	for _, combined := range []bool{false, true} {
		dir := newCluster(t, threeHosts, bundle.Options{Combined: combined})
		m, fresh := installed(t, dir, "10.0.0.1"), installed(t, newCluster(t, threeHosts, bundle.Options{Combined: combined, Etcd: k8s}), "10.0.0.1")
		sizes := func(m *machine) string { return m.setting("kvnode", "memory") + " " + m.setting("router", "memory") }
		before := sizes(m)
		fresh.expect(t, config, `etcd-addr: "10.0.0.1:2379"`, `etcd-namespace: "k8s"`)

		done := must(m.install(changeEtcd(dir, k8s)))
		if m.setting("router", "etcd-addr") != "10.0.0.1:2379" || sizes(m) != sizes(fresh) || sizes(m) == before || !done.EtcdChanged {
			t.Errorf("after %+v:\n%s", done, m.text(config))
		}
		for _, o := range []bundle.EtcdOptions{{}, {Open: true}} {
			if done := must(m.install(changeEtcd(dir, o))); done.EtcdChanged || m.setting("router", "etcd-namespace") != "k8s" {
				t.Errorf("%+v changed the etcd:\n%s", o, m.text(config))
			}
		}
		must(m.install(changeEtcd(dir, bundle.EtcdOptions{Close: true})))
		m.expect(t, config, "!etcd")
		if sizes(m) != before || len(m.restarted) > 0 {
			t.Errorf("the memory is %s, not %s, or %v restarted", sizes(m), before, m.restarted)
		}
	}
}

func TestAnEtcdThatWasAddedByHandIsNotReplaced(t *testing.T) {
	dir := newCluster(t, threeHosts, bundle.Options{})
	m := installed(t, dir, "10.0.0.1")
	m.edit(config, "router:\n", "router:\n  etcd-addr: 10.0.0.1:12379\n  etcd-namespace: k8s\n", "819MiB", "1GiB")
	m.expectRefusal(t, changeEtcd(dir, bundle.EtcdOptions{Open: true}), "--etcd-namespace k8s")
	must(m.install(changeEtcd(dir, k8s)))
	m.expect(t, config, ":12379", "memory: 1GiB", "memory: 2048MiB")
}

func TestThePortForEtcdFollowsChangesOfTheMachines(t *testing.T) {
	dir := newCluster(t, threeHosts, bundle.Options{Etcd: k8s})
	moved := installed(t, dir, "10.0.0.1")
	check(dir.UpdateHandover(func(h *bundle.Handover) {
		h.Settings["router"] = flagconfig.Settings{"etcd-addr": "off", "etcd-namespace": "former"} // of routers that have not restarted
	}))
	must(dir.Add([]string{"10.0.0.4"}))
	installed(t, dir, "10.0.0.4").expect(t, config, `"10.0.0.4:2379"`, `"k8s"`)

	must(moved.install(switched(dir, bundle.Combined)))
	depart(dir, bundle.Move, "10.0.0.1", "10.0.0.11")
	moved.Has = newMachine(t, "10.0.0.11").Has
	must(moved.install(bundleOf(dir, "10.0.0.11")))
	moved.expect(t, config, `"10.0.0.11:2379"`, `memory: "2867MiB"`)

	found := bundle.Found{Host: "10.0.0.11", Zone: "z1", Description: must(moved.Describe(t.Context(), bundle.Query{Setup: true}))}
	if adopted := must(newDir(t).Adopt([]bundle.Found{found}, "secret", "")); adopted.Plan.Etcd != "k8s" {
		t.Errorf("the adopted plan is %+v", adopted.Plan)
	}
}

func TestBadOptionsForEtcdWriteNothing(t *testing.T) {
	for want, o := range map[string]bundle.EtcdOptions{"not a valid name": {Namespace: "a\nb"}, "give one of them": {Close: true, Namespace: "k8s"}} {
		dir := newDir(t)
		_, err := dir.Init(strings.Fields(threeHosts), bundle.Options{Etcd: o})
		expectError(t, err, want)
		if dir.HasPlan() {
			t.Errorf("%+v wrote a plan", o)
		}
	}
}

// The reference of flags is generated, so it has each port that a router gets.
func TestEveryWayToDeployKnowsEveryPortOfTheRouter(t *testing.T) {
	read := func(path string) string { return string(must(os.ReadFile("../../../" + path))) }
	var planned strings.Builder
	for _, port := range (&bundle.Plan{MasterPort: true, Etcd: "etcd"}).ClientPorts() {
		planned.WriteString(port.Flag + "\n")
	}
	ports := regexp.MustCompile("(?m)^\\| `--([a-z-]+-addr) .*`MIRUVOR_ROUTER_").FindAllStringSubmatch(read("docs/reference/flags.md"), -1)
	if len(ports) < 7 {
		t.Fatalf("found only the ports %q", ports)
	}
	for name, place := range map[string]struct{ text, lacks string }{
		"Plan.ClientPorts": {planned.String(), "metrics-addr sentinel-replica-addr"},
		"the package":      {read("deploy/package/miruvor.yaml"), "metrics-addr"},
		"the compose file": {read("deploy/compose/compose.yaml"), "sentinel-replica-addr"},
		"the chart":        {read("deploy/helm/miruvor/templates/_ports.tpl"), ""},
		"the manual":       {read("docs/operations/deploy.md"), ""},
	} {
		for _, port := range ports {
			if flag := port[1]; !strings.HasPrefix(flag, "advertise-") && strings.Contains(place.text, flag) == slices.Contains(strings.Fields(place.lacks), flag) {
				t.Errorf("%s and this test disagree on --%s: add the port there, or list it here as one that it lacks", name, flag)
			}
		}
	}
}
