package checklist

import (
	"slices"
	"strings"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// The placement driver keeps a process's last status report for a while, even if the process has died or restarted.
// So `cluster check` trusts only new reports. The command fetches all reports when it starts, and treats those as
// old. That way it needs no clock.

// The name of a process is one of these prefixes, followed by the address of the process.
const (
	driverPrefix = "placement driver at "
	storePrefix  = "store at "
	routerPrefix = "router at "
)

// newReports returns the process reports that the placement driver has received since the check began.
func (f Facts) newReports() []*pdpb.ProcessStatus {
	type identity struct {
		name, machine string
		clockMs       int64
	}
	identify := func(r *pdpb.ProcessReport) identity { return identity{r.GetName(), r.GetMachine(), r.GetClockMs()} }
	old := map[identity]bool{}
	for _, p := range f.Began.GetProcesses() {
		old[identify(p.Report)] = true
	}
	return slices.DeleteFunc(slices.Clone(f.Status.Processes), func(p *pdpb.ProcessStatus) bool { return old[identify(p.Report)] })
}

// ifAllReported returns its argument if every process of the cluster has reported since the check began. Otherwise it
// returns a result with the verdict Unknown.
func (f Facts) ifAllReported(r Result) Result {
	var expected []string
	for _, addr := range f.Status.Pds {
		expected = append(expected, driverPrefix+addr)
	}
	for _, s := range f.stores() {
		expected = append(expected, storePrefix+s.Addr)
	}
	missing := slices.DeleteFunc(expected, func(name string) bool { return f.reportOf(name) != nil })
	// Find the routers without a report by counting, because they cannot be matched by name. Several routers may
	// report the same name, and that name may differ from the address in f.Status.Routers.
	if n := len(f.Status.Routers) - len(f.routerReports()); n > 0 {
		missing = append(missing, plural.Of(n, "router"))
	}
	switch {
	case len(missing) > 0, len(f.processes) == 0:
		return f.unreported(missing)
	case f.Status.Phase != phaseRunning:
		return unknown("some stores may not have started yet").do("%s", todoOr("")).pendingIf(true)
	}
	return r
}

// unreported builds the verdict Unknown for a check that lacks the status reports of the named processes. The result
// is marked as Pending, because the reports may still arrive. For example, a placement driver has no reports just
// after a failover.
func (f Facts) unreported(names []string) Result {
	r := unknown("no report since the check began from: %s", some(names)).
		do("start what does not run").pendingIf(true)
	r.AwaitsReport = len(f.processes) < len(f.Status.Processes)
	return r
}

// reportOf returns the newest status report of the named process. There can be several, because the report from
// before a reboot of the machine stays for a while.
func (f Facts) reportOf(name string) (newest *pdpb.ProcessReport) {
	for _, p := range f.processes {
		if p.Report.GetName() == name && p.Report.ClockMs >= newest.GetClockMs() {
			newest = p.Report
		}
	}
	return newest
}

// machineOf identifies the machine of a process by the ID of its kernel, which all containers of one host share.
func (f Facts) machineOf(name string) string { return f.reportOf(name).GetKernel() }

func (f Facts) routerReports() []*pdpb.ProcessStatus { return f.reportsOfKind(routerPrefix) }

func (f Facts) reportsOfKind(prefix string) []*pdpb.ProcessStatus {
	return slices.DeleteFunc(slices.Clone(f.processes), func(p *pdpb.ProcessStatus) bool {
		return !strings.HasPrefix(p.Report.GetName(), prefix)
	})
}

func (f Facts) namesWhere(match func(*pdpb.ProcessStatus) bool) (names []string) {
	for _, p := range f.processes {
		if match(p) {
			names = append(names, p.Report.GetName())
		}
	}
	return names
}
