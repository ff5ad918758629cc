package checklist

import (
	"maps"
	"slices"
	"strings"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/bundle"
)

// checkEtcd judges the routers' ports for etcd's API. A cluster that does not use that API always passes.
func checkEtcd(f Facts) Result {
	if r := checkPlannedEtcd(f); !r.OK() {
		return r
	}
	routers := slices.DeleteFunc(slices.Clone(f.Status.Routers), func(r *pdpb.RouterReport) bool { return r.EtcdAddr == "" })
	etcds := f.etcds()
	switch {
	case len(routers) == 0 && len(etcds) == 0:
		return pass("not used")
	case len(routers) == 0:
		return fail("no router serves namespace %s", some(etcds)).do("give the routers --etcd-addr (docs/operations/deploy.md)").pendingIf(f.starting())
	}
	// A client learns only of the routers with the same default namespace.
	byDefault := map[string][]*pdpb.RouterReport{}
	for _, r := range routers {
		byDefault[r.EtcdNamespace] = append(byDefault[r.EtcdNamespace], r)
	}
	results := []Result{checkEtcdAccess(f, routers)}
	for _, name := range slices.Sorted(maps.Keys(byDefault)) {
		results = append(results, checkDefaultEtcd(f, name), checkEtcdMembers(f, name, byDefault[name]))
	}
	if i := slices.IndexFunc(results, func(r Result) bool { return !r.OK() }); i >= 0 {
		return results[i]
	}
	return checkEtcdPorts(f, routers)
}

// etcds returns the names of the namespaces that are etcds.
func (f Facts) etcds() (names []string) {
	for _, n := range f.Namespaces {
		if n.Namespace.GetEtcd() && !n.Namespace.Removing {
			names = append(names, n.Namespace.Name)
		}
	}
	return names
}

// checkPlannedEtcd finds a router that has not restarted since the plan has got the port, or another default namespace.
func checkPlannedEtcd(f Facts) Result {
	plan := f.Machines.Plan
	for _, r := range f.Status.Routers {
		i := slices.IndexFunc(plan.Machines, func(m bundle.Machine) bool { return m.RouterAddr() == r.GrpcAddr })
		if i >= 0 && plan.Etcd != "" && r.EtcdNamespace != plan.Etcd {
			return fail("the router of %s does not serve the plan's etcd %s", plan.Machines[i].Host, plan.Etcd).
				do("install its bundle, and restart miruvor-router there, or miruvor-kvnode if the two are combined")
		}
	}
	return pass("")
}

// checkEtcdAccess repeats parts of the checks "tls" and "users", so that accepting those does not excuse this port.
func checkEtcdAccess(f Facts, routers []*pdpb.RouterReport) Result {
	for _, r := range routers {
		if report := f.reportOf(routerPrefix + r.GrpcAddr); report != nil && report.CertificateExpiresMs == 0 {
			return fail("%s serves etcd's API without TLS", r.EtcdAddr).do("set up TLS (docs/operations/enable-tls.md)")
		}
	}
	if r := checkUsers(f); r.Verdict == Failed {
		return fail("%s serves etcd's API, and %s", routers[0].EtcdAddr, r.What).do("%s", r.Todo)
	}
	return pass("")
}

func checkDefaultEtcd(f Facts, name string) Result {
	etcds := f.etcds()
	switch {
	case slices.Contains(etcds, name):
	// Each tenant's login selects its etcd, so a cluster of tenants needs no default.
	case name == bundle.DefaultEtcd && len(etcds) > 0 && !f.hasNamespace(name):
	case f.hasNamespace(name):
		return fail("the routers' default namespace %s is no etcd", name).
			do("run miructl namespace create NAME --etcd, and give that name to the routers' --etcd-namespace")
	default:
		return fail("the routers' default namespace %s does not exist", name).do("run miructl namespace create %s --etcd, or correct --etcd-namespace", name)
	}
	return pass("")
}

func (f Facts) hasNamespace(name string) bool {
	return slices.ContainsFunc(f.Namespaces, func(n *pdpb.NamespaceStatus) bool { return n.Namespace.GetName() == name && !n.Namespace.Removing })
}

func checkEtcdMembers(f Facts, name string, routers []*pdpb.RouterReport) Result {
	const todo = "give routers on at least %d machines --etcd-addr and --etcd-namespace %s"
	if len(routers) < minRouters {
		return fail("only the router at %s serves namespace %s", routers[0].GrpcAddr, name).do(todo, minRouters, name).pendingIf(f.starting())
	}
	// Routers that advertise one address also report one name, so all reports with that name count.
	var machines []string
	for _, p := range f.routerReports() {
		if slices.ContainsFunc(routers, func(r *pdpb.RouterReport) bool { return r.GrpcAddr == strings.TrimPrefix(p.Report.Name, routerPrefix) }) {
			machines = append(machines, p.Report.GetKernel())
		}
	}
	if _, together := mostCommon(machines); together == len(machines) && together >= len(routers) {
		return fail("all routers that serve namespace %s run on one machine", name).do(todo, minRouters, name).pendingIf(f.starting())
	}
	return pass("")
}

// checkEtcdPorts comes last, because a firewall may exclude miructl on purpose.
func checkEtcdPorts(f Facts, routers []*pdpb.RouterReport) Result {
	var untested []string
	for _, r := range routers {
		switch err, tested := f.EtcdPorts[r.EtcdAddr]; {
		case !tested:
			untested = append(untested, r.EtcdAddr)
		case err != nil:
			return fail("the router at %s answers, but not at %s, which it lists for etcd's clients: %v", r.GrpcAddr, r.EtcdAddr, err).
				do("open that port in the firewall, and check the router's --etcd-addr and the names in its certificate").pendingIf(f.starting())
		}
	}
	r := pass("%s serve %s", plural.Of(len(routers), "router"), plural.Of(len(f.etcds()), "etcd"))
	if len(untested) > 0 {
		r.What += "; not tested from here: " + some(untested)
	}
	return f.ifAllReported(r)
}
