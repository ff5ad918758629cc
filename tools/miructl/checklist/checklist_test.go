package checklist_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/checklist"
)

const gib = 1 << 30

// scene is a cluster that a test changes.
type scene struct{ checklist.Facts }

// sound returns three machines in three zones that have run all daemons for an hour.
func sound() *scene {
	s := &scene{checklist.Facts{
		Status: &pdpb.ClusterStatusResponse{
			Phase: "running", StoresUp: 3, StoresTotal: 3, ShardsTotal: 1, ShardsFullyReplicated: 1, ReplicasWanted: 3,
			Settings:       &pdpb.ClusterSettings{Durability: &metapb.Durability{RaftLog: metapb.RaftLog_RAFT_LOG_MEMORY, WalSync: metapb.WalSync_WAL_SYNC_ALWAYS}},
			Authentication: pdpb.Authentication_AUTHENTICATION_REQUIRED,
			Backups: []*pdpb.BackupStatus{{
				Location: "s3://b", NewestMs: 2, AgeMs: 4000, IntervalMs: 10_000,
				Processes: []*pdpb.BackupProcess{{Name: "7 on m1", KeyIds: []string{"new"}, WrittenMs: 2, ReceivedMs: 2, SavesUsers: true}},
			}},
		},
		Began:  &pdpb.ClusterStatusResponse{Backups: []*pdpb.BackupStatus{{Location: "s3://b", NewestMs: 1}}},
		Shards: []*pdpb.ShardStatus{{Route: &pdpb.Route{Shard: 7}}},
	}}
	for id := uint64(1); id <= 3; id++ {
		host := fmt.Sprint("m", id)
		s.Status.Pds = append(s.Status.Pds, host)
		s.Status.Routers = append(s.Status.Routers, &pdpb.RouterReport{GrpcAddr: host})
		s.Stores = append(s.Stores, &pdpb.StoreStatus{Store: &metapb.Store{Id: id, Addr: host, Labels: map[string]string{"zone": fmt.Sprint("z", id)}}})
		s.Shards[0].Route.Peers = append(s.Shards[0].Route.Peers, &metapb.Peer{Id: id, Store: id, Role: metapb.PeerRole_PEER_ROLE_VOTER})
		s.Shards[0].Replicas = append(s.Shards[0].Replicas, &pdpb.ReplicaStatus{
			Store: id, Connected: true, Report: &pdpb.ReplicaReport{Peer: id, State: pdpb.ReplicaState_REPLICA_STATE_RUNNING},
		})
		for _, role := range []string{"placement driver", "store", "router"} {
			s.Status.Processes = append(s.Status.Processes, &pdpb.ProcessStatus{
				ClockAheadMs: new(int64(id)),
				Report: &pdpb.ProcessReport{
					Name: role + " at " + host, Machine: host, Kernel: "kernel of " + host, UptimeMs: 3600_000, ClockMs: 2,
					Authorities: &pdpb.Authorities{ExpiresMs: 2e12, Chain: []uint64{10 + id, 1}, Trusted: []uint64{1}}, DriverLinks: &pdpb.DriverLinks{Members: 3},
					MemoryBytes: gib, MachineMemoryBytes: 4 * gib, CertificateExpiresMs: 2e12, RequiresRole: true, Settings: &pdpb.DaemonSettings{},
				},
			})
			s.Began.Processes = append(s.Began.Processes, &pdpb.ProcessStatus{Report: &pdpb.ProcessReport{Name: role + " at " + host, Machine: host, ClockMs: 1}})
		}
	}
	return s
}

func (s *scene) process(name string) *pdpb.ProcessStatus {
	return s.Status.Processes[slices.IndexFunc(s.Status.Processes, func(p *pdpb.ProcessStatus) bool { return p.Report.Name == name })]
}

func (s *scene) report(name string) *pdpb.ProcessReport { return s.process(name).Report }

func (s *scene) silence(name string) {
	s.Status.Processes = slices.DeleteFunc(s.Status.Processes, func(p *pdpb.ProcessStatus) bool { return p.Report.Name == name })
}

func (s *scene) move(name, host string) {
	s.report(name).Machine, s.report(name).Kernel = host, "kernel of "+host
}

func (s *scene) limit(name, cgroup string, size uint64) {
	s.report(name).Cgroup = cgroup
	s.report(name).CgroupMemoryBytes = size
}

func (s *scene) syncAtIntervals() {
	s.Status.Settings.Durability.WalSync = metapb.WalSync_WAL_SYNC_INTERVAL
}

func (s *scene) result(check string, accepted ...string) checklist.Result {
	return checklist.Judge(s.Facts, accepted).Checks[slices.Index(checklist.Names(), check)]
}

// A testCase expects a verdict, with "pending" if waiting may help, and a part of the cause or the remedy.
type testCase struct {
	check, verdict, text string
	change               func(*scene)
}

var cases = []testCase{
	{"health", "failed", "start it", func(s *scene) { s.Status.Details = []*pdpb.Finding{{What: "store 3 is down", Todo: "start it"}} }},
	{"health", "failed pending", "0 of 1 shard", func(s *scene) { s.Status.ShardsFullyReplicated = 0 }},
	{"health", "unknown pending", "waiting for stores", func(s *scene) { s.Status.Phase = "waiting for stores" }},

	{"durability", "failed", "miructl cluster durability default", (*scene).syncAtIntervals},
	{"durability", "failed pending", "confirmed", func(s *scene) {
		s.syncAtIntervals()
		s.Settings = []*pdpb.Setting{{Name: "wal.sync", Value: "always"}}
	}},
	{"durability", "failed", "restart the stores", func(s *scene) {
		s.syncAtIntervals()
		s.Settings = []*pdpb.Setting{{Name: "raft.log", Value: "disk"}}
	}},
	{"durability", "passed", "the disk mode: a majority syncs", func(s *scene) {
		s.syncAtIntervals()
		s.Status.Settings.Durability.RaftLog = metapb.RaftLog_RAFT_LOG_DISK
	}},
	{"durability", "passed", "only leaders sync until feature level 16", func(s *scene) { s.Status.Level = &pdpb.LevelStatus{Level: 15} }},
	{"durability", "unknown pending", "1 shard yet to confirm", func(s *scene) {
		s.Status.Level, s.Status.ShardsWithoutMajoritySync = &pdpb.LevelStatus{Level: 16}, 1
	}},
	{"durability", "passed", "the default mode: a majority syncs", func(s *scene) { s.Status.MajoritySync = true }},
	{"durability", "unknown", "release", func(s *scene) { s.Status.Settings = nil }},

	{"zones", "failed", "store label 2 zone=", func(s *scene) { s.Stores[1].Store.Labels = nil }},
	{"zones", "failed", "in 2 zones", func(s *scene) { s.Stores[1].Store.GivenLabels = map[string]string{"zone": "z1"} }},
	{"zones", "failed", "run on one machine", func(s *scene) { s.move("store at m2", "m1") }},
	{"zones", "failed", "placement.replicas 3", func(s *scene) { s.Status.ReplicasWanted = 1 }},
	{"zones", "failed pending", "shard 7 has 2 of its 3 voters in zone z1", func(s *scene) { s.Shards[0].Route.Peers[1].Store = 1 }},
	{"zones", "unknown pending", "not running", func(s *scene) { s.Shards = nil }},
	{"zones", "unknown pending", "shard 7", func(s *scene) { s.Shards[0].Route.Peers = nil }},
	{"zones", "passed", "z1, z2, z3", func(s *scene) {
		s.Stores = append(s.Stores, &pdpb.StoreStatus{Store: &metapb.Store{Id: 4, State: metapb.StoreState_STORE_STATE_REMOVED}})
	}},

	{"drivers", "failed", "only 2 placement drivers", func(s *scene) { s.Status.Pds = s.Status.Pds[:2] }},
	{"drivers", "failed", "share a zone", func(s *scene) { s.Stores[1].Store.Labels["zone"] = "z1" }},
	{"drivers", "failed", "share a machine", func(s *scene) {
		s.move("placement driver at m1", "m4")
		s.move("placement driver at m2", "m4")
	}},
	{"drivers", "unknown pending", "driver at m2", func(s *scene) { s.silence("placement driver at m2") }},

	{"routers", "failed", "1 router runs", func(s *scene) { s.Status.Routers = s.Status.Routers[:1] }},
	{"routers", "failed", "one machine", func(s *scene) {
		s.move("router at m2", "m1")
		s.move("router at m3", "m1")
	}},
	{"routers", "unknown pending", "just stopped", func(s *scene) {
		s.move("router at m2", "m1")
		s.Status.Routers = s.Status.Routers[:2]
	}},
	{"routers", "passed", "2 routers on 2 machines", func(s *scene) { s.Status.Routers = s.Status.Routers[:2] }},
	{"routers", "unknown pending", "a router", func(s *scene) { s.silence("router at m2") }},

	{"tls", "failed", "no TLS: router at m2", func(s *scene) { s.report("router at m2").CertificateExpiresMs = 0 }},
	{"tls", "failed", "--tls-require-role", func(s *scene) { s.report("store at m3").RequiresRole = false }},
	{"tls", "unknown pending", "1 router", func(s *scene) { s.silence("router at m2") }},
	{"tls", "unknown pending", "not have started", func(s *scene) { s.Status.Phase = "waiting for stores" }},

	{"certificates", "failed", "renew it", func(s *scene) {
		s.process("store at m2").CertificateIssue = "it expires soon"
		s.process("store at m2").CertificateTodo = "renew it"
	}},
	{"certificates", "failed", "no certificate", func(s *scene) { s.report("store at m2").CertificateExpiresMs = 0 }},
	{"certificates", "passed", "2030-03-17", func(s *scene) { s.report("store at m2").CertificateExpiresMs = 19e11 }},

	{"users", "failed", "auth enable", func(s *scene) { s.Status.Authentication = pdpb.Authentication_AUTHENTICATION_OFF }},
	{"users", "failed", "--anonymous=false", func(s *scene) { s.Status.Authentication = pdpb.Authentication_AUTHENTICATION_OPTIONAL }},

	{"clocks", "failed", "router at m2 is off by 2s", func(s *scene) { s.process("router at m2").ClockAheadMs = new(int64(-1998)) }},
	{"clocks", "failed", "driver at m1 is off by 3s", func(s *scene) {
		for _, p := range s.Status.Processes[1:] {
			p.ClockAheadMs = new(int64(3001))
		}
	}},
	{"clocks", "failed", "store 1: it differs", func(s *scene) {
		s.Stores[0].Stats = &pdpb.StoreStats{Problems: []*pdpb.StoreProblem{{Kind: pdpb.ProblemClockSkew, What: "it differs"}}}
	}},
	{"clocks", "passed", "unsynchronized for the store at m2", func(s *scene) { s.report("store at m2").ClockUnsynchronized = true }},
	{"clocks", "unknown pending", "store at m1", func(s *scene) { s.process("store at m1").ClockAheadMs = nil }},

	{"memory", "failed", "6144 MiB are planned in a machine of 4096 MiB", func(s *scene) { s.report("store at m2").MemoryBytes = 4 * gib }},
	{"memory", "failed", "2048 MiB are planned in a cgroup of 1024 MiB", func(s *scene) {
		s.limit("store at m2", "/both", gib)
		s.limit("router at m2", "/both", gib)
	}},
	{"memory", "passed", "100 %", func(s *scene) {
		s.limit("store at m2", "/store", gib)
		s.limit("router at m2", "/router", gib)
	}},
	{"memory", "unknown", "store at m2", func(s *scene) { s.report("store at m2").MemoryBytes = 0 }},
	{"memory", "unknown pending", "store at m2", func(s *scene) { s.silence("store at m2") }},

	{"backup", "failed", "no continuous backup", func(s *scene) { s.Status.Backups[0].Standby = true }},
	{"backup", "failed pending", "no continuous backup", func(s *scene) {
		s.Status.Backups = nil
		s.report("store at m3").UptimeMs = 5000
	}},
	{"backup", "failed", "no delta for 4s", func(s *scene) { s.backup().Late, s.backup().Processes = true, nil }},
	{"backup", "failed pending", "no delta for 4s", func(s *scene) { s.backup().Late = true }},
	{"backup", "failed pending", "first base", func(s *scene) { s.Status.Backups[0].LacksBase = true }},
	{"backup", "failed", "access denied", func(s *scene) { s.Status.Backups[0] = &pdpb.BackupStatus{Error: "access denied"} }},
	{"backup", "passed", "s3://b", func(s *scene) { s.Status.Backups = append([]*pdpb.BackupStatus{{Late: true}}, s.Status.Backups...) }},
}

func TestASoundClusterPasses(t *testing.T) {
	if report := checklist.Judge(sound().Facts, nil); !report.Passed {
		t.Errorf("got %+v", report)
	}
}

func TestEveryCheckFindsItsFaultsAndNamesARemedy(t *testing.T) {
	neverFailed := checklist.Names()
	for _, c := range slices.Concat(cases, hiddenFaults, machineCases, etcdCases) {
		s := sound()
		c.change(s)
		got := s.result(c.check)
		verdict := string(got.Verdict)
		if got.Pending {
			verdict += " pending"
		}
		if verdict != c.verdict || !strings.Contains(got.What+got.Todo, c.text) {
			t.Errorf("got %+v, want %s with %q", got, c.verdict, c.text)
		}
		if got.Verdict != checklist.Passed && (got.Todo == "" || checklist.Judge(s.Facts, nil).Passed) {
			t.Errorf("%+v has no remedy, or lets the cluster pass", got)
		}
		if got.Verdict == checklist.Failed {
			neverFailed = slices.DeleteFunc(neverFailed, func(name string) bool { return name == c.check })
		}
	}
	if len(neverFailed) > 0 {
		t.Errorf("no case makes %v fail", neverFailed)
	}
}

func TestAnEmptyStatusPassesNoCheck(t *testing.T) {
	for _, got := range checklist.Judge(checklist.Facts{Status: &pdpb.ClusterStatusResponse{}, Machines: *sound().plan()}, nil).Checks {
		if got.OK() && got.Name != "etcd" { // scripts that accept checks by name do not know that one
			t.Errorf("got %+v", got)
		}
	}
}

func TestAnAcceptedCheckKeepsItsCauseAndExcusesNoOther(t *testing.T) {
	s := sound()
	s.Status.Backups[0].LacksBase = true
	if got := s.result("backup", "backup"); got.Verdict != checklist.Accepted || got.Pending || !strings.Contains(got.What, "first base") {
		t.Errorf("got %+v, want it accepted", got)
	}
	if got := s.result("tls", "tls"); got.Verdict != checklist.Passed {
		t.Errorf("got %+v, want it passed", got)
	}
	if !checklist.Judge(s.Facts, []string{"backup"}).Passed || checklist.Judge(s.Facts, []string{"tls"}).Passed {
		t.Error("the cluster must pass if and only if the failed check is accepted")
	}
}
