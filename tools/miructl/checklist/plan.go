package checklist

import (
	"cmp"
	"slices"

	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/bundle"
)

// MachinePlan is the plan with which the cluster is compared. It is the zero value if there is none.
type MachinePlan struct {
	bundle.State
	Dir bundle.Dir
	// Err says why the plan could not be read.
	Err error
}

// checkPlan fails while a change of the machines is unfinished, or if the cluster has other machines than the plan.
func checkPlan(f Facts) Result {
	p := f.Machines
	switch {
	case p.Dir == "":
		return pass("not tested: whether a change of the machines is unfinished (give --dir, if the cluster has a plan)")
	case p.Err != nil:
		return unknown("%v", p.Err).do("name a readable copy of the directory with --dir")
	case len(f.stores()) > 0 && !hasPlannedStore(f):
		return unknown("%s has none of this cluster's stores", p.Dir).do("name this cluster's plan with --dir, or run the check in another directory")
	case len(p.Unfinished) > 0:
		return fail("the change of %s is not finished", p.Unfinished[0].Host).do("repeat %v, with the same flags", p.Unfinished[0])
	}
	// A rotation comes last, because it cannot finish until the machines are those of the plan.
	for _, check := range []func(Facts) Result{checkAllPlanned, checkPlannedRun, checkRotation} {
		if r := check(f); !r.OK() {
			return r
		}
	}
	return pass("the cluster has the %d machines of %s, and no change is unfinished", len(p.Plan.Machines), p.Dir)
}

func hasPlannedStore(f Facts) bool {
	return slices.ContainsFunc(f.Machines.Plan.Machines, func(m bundle.Machine) bool { return hasStoreOf(f, m) })
}

func hasStoreOf(f Facts, m bundle.Machine) bool {
	return slices.ContainsFunc(f.stores(), func(s *metapb.Store) bool { return s.Addr == m.StoreAddr() })
}

// checkAllPlanned allows further routers, which may run beside applications.
func checkAllPlanned(f Facts) Result {
	const otherwise = "; if it is to stay, name the current plan with --dir, or write one with miructl cluster adopt --dir NEW"
	machines := f.Machines.Plan.Machines
	for _, s := range f.stores() {
		switch i := slices.IndexFunc(machines, func(m bundle.Machine) bool { return m.StoreAddr() == s.Addr }); {
		case i < 0:
			return fail("store %d at %s is not in the plan", s.Id, s.Addr).do("drain and remove it (docs/operations/stores.md)" + otherwise)
		// A retirement enters the plan only after its drain.
		case s.State == metapb.StoreState_STORE_STATE_DRAINING:
			return fail("store %d is being drained, but %s is still in the plan", s.Id, machines[i].Host).
				do("repeat %v, or run miructl store undrain %d", bundle.Departure{Kind: bundle.Retire, Host: machines[i].Host}, s.Id)
		}
	}
	for _, addr := range f.Status.Pds {
		if !slices.ContainsFunc(machines, func(m bundle.Machine) bool { return m.Driver != "" && m.DriverAddr() == addr }) {
			return fail("the placement driver at %s is not in the plan", addr).do("remove it (docs/operations/placement-driver.md)" + otherwise)
		}
	}
	return pass("")
}

func checkPlannedRun(f Facts) Result {
	plan := f.Machines.Plan
	for _, m := range plan.Machines {
		if hasStoreOf(f, m) {
			continue
		}
		r := fail("%s is in the plan, but its store has not joined", m.Host).pendingIf(f.starting())
		if !m.Added {
			return r.do("install its bundle (miructl cluster install)")
		}
		return r.do("install its bundle, or repeat miructl cluster add-machine %s --ssh; retire-machine takes it out of the plan", plan.Argument(m))
	}
	for _, m := range plan.Machines {
		for _, d := range DaemonsOf(m, f.processes) {
			if d.Report == nil {
				return f.ifAllReported(fail("miruvor-%s does not run on %s", d.Kind, m.Host).
					do("start it, or install that machine's bundle (miructl cluster install)").pendingIf(f.starting()))
			}
		}
	}
	return pass("")
}

func checkRotation(f Facts) Result {
	switch f.Machines.Rotation.Stage {
	case "":
		return pass("")
	case bundle.TrustBoth:
		return fail("the rotation of the CA is not finished, and the former CA is still in use").
			do("repeat miructl cluster rotate-ca, give ca.pem to the clients, and run miructl cluster rotate-ca --clients-ready")
	default:
		return fail("the rotation of the CA is not finished, and certificates of the former CA may still give access").
			do("repeat miructl cluster rotate-ca --clients-ready")
	}
}

// advise corrects the remedy of a check that misses a daemon. During a departure, that daemon may be meant to stay
// down.
func (p *MachinePlan) advise(r Result) Result {
	missesDaemon := r.Verdict == Unknown || (r.Verdict == Failed && slices.Contains([]string{"health", "zones", "drivers", "routers", "backup"}, r.Name))
	if len(p.Unfinished) == 0 || !missesDaemon {
		return r
	}
	return r.do("first repeat %v, with the same flags", p.Unfinished[0]).pendingIf(false)
}

// Daemon is a daemon that the plan puts on a machine.
type Daemon struct {
	// Kind is the daemon's section of miruvor.yaml.
	Kind string
	// Report is nil if the daemon has not reported.
	Report *pdpb.ProcessReport
}

// DaemonsOf returns the daemons of a machine, each with its newest report.
func DaemonsOf(m bundle.Machine, processes []*pdpb.ProcessStatus) []Daemon {
	f := Facts{processes: processes}
	store, router := f.reportOf(storePrefix+m.StoreAddr()), f.reportOf(routerPrefix+m.RouterAddr())
	// A router that advertises a load balancer is recognized by the machine that it shares with the store.
	for _, p := range f.routerReports() {
		if store.GetMachine() != "" && p.Report.Machine == store.Machine {
			router = cmp.Or(router, p.Report)
		}
	}
	daemons := []Daemon{{"kvnode", store}, {"router", router}}
	if m.Driver != "" {
		daemons = append(daemons, Daemon{"pd", f.reportOf(driverPrefix + m.DriverAddr())})
	}
	return daemons
}
