package checklist_test

import (
	"errors"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/checklist"
)

// died leaves a process with the report that it had when the check began.
func died(name string) func(*scene) { return func(s *scene) { s.report(name).ClockMs = 1 } }

// inContainersOnM1 leaves the processes their own networks.
func inContainersOnM1(names ...string) func(*scene) {
	return func(s *scene) {
		for _, name := range names {
			s.report(name).Kernel = "kernel of m1"
		}
	}
}

func (s *scene) backup() *pdpb.BackupStatus { return s.Status.Backups[0] }

func (s *scene) writer() *pdpb.BackupProcess { return s.backup().Processes[0] }

// planned makes a change in a cluster whose directory is at hand.
func planned(change func(*scene)) func(*scene) {
	return func(s *scene) {
		s.Plan = checklist.BackupPlan{Source: "the plan", Location: "s3://b", Recipient: "new", KeyFile: "backup.key", SecretKeys: []string{"new", "former"}}
		change(s)
	}
}

// sinceBegin makes the only change that a backup with this interval has had since the check began.
func sinceBegin(intervalMs uint64, change func(*scene)) func(*scene) {
	return func(s *scene) {
		s.backup().IntervalMs = intervalMs
		s.Began.Backups[0] = proto.CloneOf(s.backup())
		change(s)
	}
}

func nothing(*scene) {}

// hiddenFaults are states whose records look sound, and the sound states that are closest to them.
var hiddenFaults = []testCase{
	{"health", "unknown pending", "store at m2", died("store at m2")},
	{"zones", "unknown pending", "store at m2", died("store at m2")},
	{"drivers", "unknown pending", "driver at m2", died("placement driver at m2")},
	{"drivers", "unknown pending", "store at m2", died("store at m2")},
	{"routers", "unknown pending", "a router", died("router at m2")},
	{"tls", "unknown pending", "store at m2", died("store at m2")},
	{"certificates", "unknown pending", "store at m2", died("store at m2")},
	{"clocks", "unknown pending", "store at m2", died("store at m2")},
	{"memory", "unknown pending", "store at m2", died("store at m2")},

	{"zones", "failed", "one machine", inContainersOnM1("store at m2")},
	{"drivers", "failed", "2 of the 3", inContainersOnM1("placement driver at m2")},
	{"routers", "failed", "one machine", inContainersOnM1("router at m2", "router at m3")},
	{"memory", "failed", "5120 MiB", inContainersOnM1("router at m2", "router at m3")},
	{"zones", "failed", "one machine", func(s *scene) {
		moved := proto.CloneOf(s.process("store at m1"))
		moved.Report.Name, moved.Report.ClockMs = "store at m2", 3
		s.Status.Processes = append(s.Status.Processes, moved)
	}},

	{"backup", "unknown pending", "start it", func(s *scene) { s.backup().Processes = nil }},

	{"zones", "failed pending", "only 2 of the 3 voters", func(s *scene) { s.Shards[0].Replicas[1].Connected = false }},
	{"zones", "failed pending", "only 2 of the 3 voters", func(s *scene) { s.Shards[0].Replicas[1].Report.Peer = 9 }},
	{"drivers", "failed", "only 3 of the 5", func(s *scene) { s.report("placement driver at m1").DriverLinks.Members = 5 }},
	{"drivers", "failed pending", "m2 cannot reach pd-3 at old:7511", func(s *scene) {
		s.report("placement driver at m2").DriverLinks.Failed = []*pdpb.DriverLink{{Name: "pd-3", Addr: "old:7511"}}
	}},
	{"drivers", "unknown pending", "not reached all", func(s *scene) { s.report("placement driver at m2").DriverLinks = nil }},
	{"routers", "failed", "in zone z1", func(s *scene) {
		s.Stores[1].Store.Labels["zone"] = "z1"
		s.move("router at m3", "m1")
	}},
	{"users", "unknown", "router m4", func(s *scene) { s.Status.Details = []*pdpb.Finding{{Kind: pdpb.FindingRouterLost, Router: "m4"}} }},

	{"certificates", "failed", "2030-03-17, when its CA expires", func(s *scene) { s.report("store at m2").Authorities.ExpiresMs = 19e11 }},
	{"certificates", "failed pending", "store at m2 is not trusted by", func(s *scene) {
		s.report("store at m2").Authorities = &pdpb.Authorities{Chain: []uint64{2}, Trusted: []uint64{1, 2}}
	}},
	{"certificates", "passed", "2033", func(s *scene) { s.report("store at m2").Authorities.Trusted = []uint64{2, 1} }},

	{"backup", "failed pending", "nothing since", sinceBegin(10_000, nothing)},
	{"backup", "failed pending", "nothing since", sinceBegin(10_000, func(s *scene) { s.writer().ReceivedMs++ })},
	{"backup", "failed pending", "nothing since", sinceBegin(3600_000, nothing)},
	{"backup", "failed pending", "nothing since", sinceBegin(3600_000, func(s *scene) { s.writer().ReceivedMs, s.writer().WrittenMs = 3, 0 })},
	{"backup", "passed", "runs", sinceBegin(3600_000, func(s *scene) { s.writer().ReceivedMs++ })},
	{"backup", "failed pending", "disk is full", func(s *scene) { s.backup().Error = "the disk is full" }},

	{"backup", "passed", "backup.key opens it", planned(nothing)},
	{"backup", "passed", "not tested", nothing},
	{"backup", "passed", "not tested", func(s *scene) { s.Plan.Recipient = "new" }},
	{"backup", "passed", "without users", func(s *scene) { s.writer().SavesUsers = false }},
	{"backup", "failed", "does not encrypt for the key", func(s *scene) { s.Plan.Recipient = "newer" }},
	{"backup", "failed", "backup.key does not open", planned(func(s *scene) { s.Plan.SecretKeys = []string{"other"} })},
	{"backup", "failed", "does not encrypt for the key", planned(func(s *scene) { s.writer().KeyIds = []string{"former"} })},
	{"backup", "failed", "give it a --recipient", planned(func(s *scene) { s.writer().KeyIds = nil })},
	{"backup", "failed pending", "former key", planned(func(s *scene) { s.writer().NeedsFormerKey = true })},
	{"backup", "failed pending", "to s3://moved", planned(func(s *scene) { s.Plan.Location = "s3://moved" })},
	{"backup", "unknown", "is missing", planned(func(s *scene) { s.Plan.Err = errors.New("backup.key is missing") })},
	{"backup", "failed pending", "8 on m2", planned(func(s *scene) {
		s.backup().Processes = append(s.backup().Processes, &pdpb.BackupProcess{Name: "8 on m2", KeyIds: []string{"discarded"}})
	})},
}

func TestASoundClusterOnlyAwaitsReportsWhenTheCheckBegins(t *testing.T) {
	s := sound()
	s.Began = s.Status
	report := checklist.Judge(s.Facts, nil)
	for _, got := range report.Checks {
		if report.Passed || (!got.OK() && !got.AwaitsReport) {
			t.Errorf("got %+v, and passed is %v", got, report.Passed)
		}
	}
}
