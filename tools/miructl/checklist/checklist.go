// Package checklist judges whether a cluster is fit for production, from what its placement driver
// reports. It has no state, and uses neither the network nor a clock.
//
//	to change                              edit
//	the checks and their order             checklist.go
//	which reports of processes count       reports.go
//	health, durability, users              cluster.go
//	zones, drivers, routers                redundancy.go
//	TLS, clocks, memory                    processes.go
//	certificates; the backup               certificates.go; backup.go
//	daemons that differ; the plan          settings.go; plan.go
//	the port for etcd's API                etcd.go
//	a threshold                            limits.go
package checklist

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// Facts are the input of the checks: the placement driver's responses, and what the administrator expects of the
// backup and the machines.
type Facts struct {
	Status     *pdpb.ClusterStatusResponse
	Stores     []*pdpb.StoreStatus
	Shards     []*pdpb.ShardStatus
	Settings   []*pdpb.Setting
	Namespaces []*pdpb.NamespaceStatus
	// EtcdPorts holds the outcome of a connection to each RouterReport.EtcdAddr that miructl could test.
	EtcdPorts map[string]error
	// Began is the cluster's status at the start of `cluster check`. A process counts as running only if it has
	// reported to the placement driver since then.
	Began    *pdpb.ClusterStatusResponse
	Plan     BackupPlan
	Machines MachinePlan

	// processes holds the status reports that have arrived since the check began. Judge fills it in.
	processes []*pdpb.ProcessStatus
}

// Verdict is the outcome of a check. Scripts match these values in the JSON output.
type Verdict string

// These are the outcomes of a check. Accepted marks a check that did not pass, but that the administrator allows to
// fail. The cluster passes only if every check is Passed or Accepted.
const (
	Passed   Verdict = "passed"
	Accepted Verdict = "accepted"
	Failed   Verdict = "failed"
	Unknown  Verdict = "unknown"
)

// Result is the outcome of one check.
type Result struct {
	Name    string  `json:"name"`
	Verdict Verdict `json:"verdict"`
	What    string  `json:"what"`
	Todo    string  `json:"todo,omitempty"`
	// Pending says that the check may soon pass without any action.
	Pending bool `json:"pending,omitempty"`
	// AwaitsReport says that the check is pending only because a process has not reported yet. In a healthy cluster,
	// the report arrives within ReportPeriod.
	AwaitsReport bool `json:"-"`
}

// OK reports whether the check has passed, or the administrator has accepted its failure.
func (r Result) OK() bool { return r.Verdict == Passed || r.Verdict == Accepted }

// Report holds the results of all checks.
type Report struct {
	Passed bool     `json:"passed"`
	Checks []Result `json:"checks"`
}

var checks = []struct {
	name  string
	judge func(Facts) Result
}{
	{"health", checkHealth},
	{"durability", checkDurability},
	{"zones", checkZones},
	{"drivers", checkDrivers},
	{"routers", checkRouters},
	{"tls", checkTLS},
	{"certificates", checkCertificates},
	{"users", checkUsers},
	{"clocks", checkClocks},
	{"memory", checkMemory},
	{"backup", checkBackup},
	{"etcd", checkEtcd},
	{"settings", checkSettings},
	{"plan", checkPlan},
}

// Names lists the checks.
func Names() (names []string) {
	for _, c := range checks {
		names = append(names, c.name)
	}
	return names
}

// Judge runs all checks. The second argument names the checks that are allowed to fail.
func Judge(f Facts, accepted []string) Report {
	f.processes = f.newReports()
	report := Report{Passed: true}
	for _, c := range checks {
		r := c.judge(f)
		r.Name = c.name
		r = f.Machines.advise(r)
		if !r.OK() && slices.Contains(accepted, c.name) {
			r.Verdict = Accepted
			r.Pending, r.AwaitsReport = false, false
		}
		report.Passed = report.Passed && r.OK()
		report.Checks = append(report.Checks, r)
	}
	return report
}

func pass(format string, args ...any) Result {
	return Result{Verdict: Passed, What: fmt.Sprintf(format, args...)}
}

func fail(format string, args ...any) Result {
	return Result{Verdict: Failed, What: fmt.Sprintf(format, args...)}
}

func unknown(format string, args ...any) Result {
	return Result{Verdict: Unknown, What: fmt.Sprintf(format, args...)}
}

// do returns the result with its field Todo set to the given advice.
func (r Result) do(format string, args ...any) Result {
	r.Todo = fmt.Sprintf(format, args...)
	return r
}

func (r Result) pendingIf(pending bool) Result {
	r.Pending = pending
	return r
}

// starting reports whether any process of the cluster has just started. If so, a missing process may simply not have
// started yet.
func (f Facts) starting() bool {
	return slices.ContainsFunc(f.Status.GetProcesses(), func(p *pdpb.ProcessStatus) bool {
		return milliseconds(p.GetReport().GetUptimeMs()) < startPeriod
	})
}

func milliseconds[N int64 | uint64](ms N) time.Duration { return time.Duration(ms) * time.Millisecond }

// The function "some" joins up to maxNamesShown names for a message, as in "a, b, c and 2 more".
func some(names []string) string {
	if len(names) <= maxNamesShown {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:maxNamesShown], ", "), len(names)-maxNamesShown)
}

// todoOr returns the given advice, or general advice if the argument is empty.
func todoOr(todo string) string {
	return cmp.Or(todo, "wait; miructl cluster health shows the progress")
}
