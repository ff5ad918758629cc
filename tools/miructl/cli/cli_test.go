package cli_test

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"go.uber.org/goleak"
	"go.yaml.in/yaml/v4"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestClusterStatusAsText(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		got := twoShards().start(t).run("cluster", "status")
		want := `cluster 0000000000000abc: running

stores              2 of 3 up
shards              2 of 2 have a leader
                    0 of 2 fully replicated   3 replicas each
placement drivers   127.0.0.1:7510            leader
router              127.0.0.1:7400            metrics 7403
durability          fast                      a power failure can lose the last writes
                    raft.log=memory           wal.sync=interval, every 200 ms
reads               reads.lease=off

! store 3 is down for 6 m
`
		expect(t, got, said{code: 0, out: want})
	})
}

func TestStatusOfAHealthyCluster(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := twoShards()
		f.status.Findings = nil
		got := f.start(t).run("cluster", "status")
		if !strings.HasSuffix(got.out, "\nNothing needs your attention.\n") {
			t.Errorf("printed\n%s", got.out)
		}
	})
}

func TestStatusDuringADriverTakeover(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := twoShards()
		f.status.Phase, f.status.StoresUp, f.status.StoresReported = "taking over", 1, 1
		got := f.start(t).run("cluster", "status")
		if want := "stores              1 of 3 up                 1 of 3 have reported to this placement driver\n"; !strings.Contains(got.out, want) {
			t.Errorf("printed\n%s", got.out)
		}
	})
}

func TestClusterStatusShowsDurabilityAndReadSettings(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := twoShards()
		f.status.Settings.Durability = &metapb.Durability{
			RaftLog: metapb.RaftLog_RAFT_LOG_DISK, WalSync: metapb.WalSync_WAL_SYNC_ALWAYS, WalSyncIntervalMs: 200,
		}
		f.status.Settings.Reads = &metapb.Reads{Lease: true}
		f.start(t)
		for output, want := range map[string][]string{
			"table": {"raft.log=disk ", "wal.sync=always\n", "reads.lease=on\n"},
			"json":  {`"durability": "disk"`, `"majority_sync": true`, `"raft_log": "disk"`, `"wal_sync": "always"`, `"reads_lease": true`},
		} {
			got := f.run("cluster", "status", "-o", output)
			for _, each := range want {
				if !strings.Contains(got.out, each) {
					t.Errorf("%q is not in\n%s", each, got.out)
				}
			}
		}
	})
}

func TestHealthListsRequiredActions(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		for _, c := range []struct {
			findings []*pdpb.Finding
			whole    uint32
			want     said
		}{
			{nil, 2, said{code: 0, out: "healthy\nnothing to do\n"}},
			{nil, 1, said{code: 0, out: "not settled yet\n! 1 of 2 shards at the target of 3 replicas; " +
				"the others have replicas that are being added or are not ready\nnothing to do\n"}},
			{[]*pdpb.Finding{{What: "a is late"}}, 2, said{code: 0, out: "not settled yet\n! a is late\nnothing to do\n"}},
			{[]*pdpb.Finding{{What: "b is down", Todo: "start b"}}, 2, said{code: 6, out: "action required\n! b is down\n  to do: start b\n"}},
			{
				[]*pdpb.Finding{{What: "c is lost", Outage: true}, {What: "a is late"}},
				2,
				said{code: 6, out: "some keys are unavailable\n! c is lost\n! a is late\nnothing to do\n"},
			},
		} {
			f := twoShards()
			f.status.Details, f.status.ShardsFullyReplicated, f.status.ReplicasWanted = c.findings, c.whole, 3
			expect(t, f.start(t).run("cluster", "health"), c.want)
		}
	})
}

func TestAKeyIsFoundWithItsLeader(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := twoShards().start(t)
		expect(t, f.run("shard", "key", "hello"), said{code: 0, out: "hello (hash 248bfa47) is in shard 1; leader: store 1; others: 2 (3)\n"})
		if got := f.run("shard", "key", "{hello}:x", "-o", "json"); !strings.Contains(got.out, `"shard": 1,`) {
			t.Errorf("%+v", got)
		}
	})
}

func TestStoresAsText(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		got := twoShards().start(t).run("store", "ls")
		want := `ID   ADDR             STATE   BOOT   REPLICAS   LEADERS       LOG                  FREE   WEIGHT    REPORTED
 1   127.0.0.1:7610   up         4          2         1   2.0 KiB   1.5 GiB of 10.0 GiB   0.333     now
 3   127.0.0.1:7630   down       1          2         0       0 B                     -   2 (set)   6m0s ago
`
		expect(t, got, said{code: 0, out: want})
	})
}

func TestShardsAsText(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		got := twoShards().start(t).run("shard", "ls")
		want := `ID   HASHES              LEADER    OTHERS    TERM   GEN   KEYS      SIZE   WORK/S
 1   00000000-7fffffff   store 1   2 (3)        7     1      5   2.0 KiB        0
 2   80000000-ffffffff   none      1 2 (3)      7     1      0       0 B        0
`
		expect(t, got, said{code: 0, out: want})
	})
}

func TestAShardIsFoundByIdAndByKey(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := twoShards().start(t)
		want := `shard 1: hashes 00000000-7fffffff (50.00 % of the space), generation 1, version 1
leader store 1, term 7, 5 keys, 2.0 KiB

STORE   PEER      ROLE     STATE                        TERM   APPLIED   COMMIT     LOG   REASON
    1   s1.b1.1   leader   running                         7        41       42   100 B
    2   s2.b1.1   voter    running                         7        41       42   100 B
    3   s3.b1.1   voter    not connected, was running      7        41       42   100 B
`
		expect(t, f.run("shard", "get", "1"), said{code: 0, out: want})
		// murmur3 of "hello" is 248bfa47, which lies in the first half.
		expect(t, f.run("shard", "get", "--key", "hello"), said{code: 0, out: want})
		expect(t, f.run("shard", "get", "--key", "{hello}:x"), said{code: 0, out: want})
	})
}

func TestJSONAndYAMLHaveTheSameContent(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := twoShards().start(t)
		for _, command := range [][]string{{"cluster", "status"}, {"store", "ls"}, {"shard", "ls"}, {"shard", "get", "2"}} {
			fromJSON, fromYAML := f.run(append(command, "-o", "json")...), f.run(append(command, "-o", "yaml")...)
			var a, b any
			if err := json.Unmarshal([]byte(fromJSON.out), &a); err != nil {
				t.Fatalf("%v: %v in %s", command, err, fromJSON.out)
			}
			if err := yaml.Unmarshal([]byte(fromYAML.out), &b); err != nil {
				t.Fatalf("%v: %v in %s", command, err, fromYAML.out)
			}
			again, err := json.Marshal(b)
			if err != nil {
				t.Fatal(err)
			}
			first, _ := json.Marshal(a)
			if string(first) != string(again) {
				t.Errorf("%v says\n%s in JSON and\n%s in YAML", command, first, again)
			}
		}
		got := f.run("cluster", "status", "-o", "json")
		for _, want := range []string{`"cluster": "0000000000000abc"`, `"stores_up": 2`, `"findings": [`, `"grpc": "127.0.0.1:7400"`} {
			if !strings.Contains(got.out, want) {
				t.Errorf("%s is not in %s", want, got.out)
			}
		}
	})
}

func TestEmptyListsAreNotNull(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := (&fakePD{status: &pdpb.ClusterStatusResponse{}}).start(t)
		for command, want := range map[string]string{"store ls": `"stores": []`, "shard ls": `"shards": []`, "cluster status": `"findings": []`} {
			if got := f.run(append(strings.Fields(command), "-o", "json")...); !strings.Contains(got.out, want) {
				t.Errorf("%s says %s, want %s in it", command, got.out, want)
			}
		}
	})
}

// A router responds, but its placement drivers do not.
func TestADriverOutageIsNotReportedAsAClusterOutage(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := twoShards()
		f.fails = status.Error(codes.Unavailable, "the router reaches no placement driver")
		router := f.start(t).addr
		f.addr = "127.0.0.1:1"
		got := run("cluster", "health", "--endpoints", router, "--timeout", "200ms")
		if got.code != 5 || !strings.Contains(got.err, "no placement driver answers") || strings.Contains(got.err, "cannot reach the cluster") {
			t.Errorf("%+v", got)
		}
	})
}

func TestExitCodesAndRemedies(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := twoShards().start(t)
		refusing := twoShards()
		refusing.fails = status.Error(codes.InvalidArgument, "no such thing")
		refusing.start(t)

		for _, c := range []struct {
			name string
			got  said
			code int
			err  string
		}{
			{"unknown command", run("bogus"), 2, "unknown command"},
			{"unknown flag", run("store", "ls", "--bogus"), 2, "--bogus"},
			{"too many arguments", run("store", "ls", "x"), 2, "x"},
			{"bad output", f.run("store", "ls", "-o", "xml"), 2, "choose table, json or yaml"},
			{"bad timeout", f.run("store", "ls", "--timeout", "-1s"), 2, "positive"},
			{"no shard named", f.run("shard", "get"), 2, "--key"},
			{"two ways to name a shard", f.run("shard", "get", "1", "--key", "a"), 2, "--key"},
			{"not an id", f.run("shard", "get", "seven"), 2, "no shard id"},
			{"no such shard", f.run("shard", "get", "9"), 6, "there is no shard 9"},
			{"no router", f.run("kv", "get", "a", "--timeout", "100ms"), 5, "knows no router"},
			{"refused", refusing.run("store", "ls"), 3, "no such thing"},
			{"no server", run("store", "ls", "--endpoints", "127.0.0.1:1", "--timeout", "200ms"), 5, "cannot reach the cluster at 127.0.0.1:1"},
			{"half a certificate", f.run("store", "ls", "--tls-cert", "x"), 1, "--tls-key"},
		} {
			if c.got.code != c.code || !strings.Contains(c.got.err, c.err) || !strings.HasPrefix(c.got.err, "miructl: ") {
				t.Errorf("%s: exit code %d and %q, want %d and %q in it", c.name, c.got.code, c.got.err, c.code, c.err)
			}
			if c.got.out != "" {
				t.Errorf("%s: an error printed to standard output: %q", c.name, c.got.out)
			}
		}
	})
}

// Routers attach to a new leader shortly after its takeover.
func TestCommandsWaitForARouterToAttach(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := twoShards()
		f.router = "127.0.0.1:1"
		f.start(t)
		if got := f.run("kv", "get", "a", "--timeout", "1s"); got.code != 5 || !strings.Contains(got.err, f.router) {
			t.Errorf("exit code %d and %q, want one about the router %s", got.code, got.err, f.router)
		}
	})
}

// A takeover ends when the last store has reported. A router may attach just after that.
func TestCommandsWaitForARouterThatIsLaterThanTheStores(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := twoShards()
		f.router, f.status.Routers = "127.0.0.1:1", nil
		f.routerIsLate.Store(true)
		f.start(t)
		if got := f.run("kv", "get", "a", "--timeout", "1s"); got.code != 5 || !strings.Contains(got.err, f.router) {
			t.Errorf("exit code %d and %q, want one about the router %s", got.code, got.err, f.router)
		}
	})
}

func TestEndpointsComeFromTheEnvironmentUnlessGiven(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := twoShards().start(t)
		t.Setenv("MIRUVOR_ENDPOINTS", "127.0.0.1:1, "+f.addr)
		if got := run("store", "ls"); got.code != 0 {
			t.Errorf("with the environment: %+v", got)
		}
		if got := run("store", "ls", "--endpoints", "127.0.0.1:1", "--timeout", "200ms"); got.code != 5 {
			t.Errorf("the flag does not win: %+v", got)
		}
	})
}

func TestEndpointsDefaultToTheProfile(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f := twoShards().start(t)
		file := filepath.Join(t.TempDir(), "profile.yaml")
		t.Setenv("MIRUVOR_PROFILE", file)
		write := func(text string) {
			t.Helper()
			if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		write("endpoints: [" + f.addr + "]\n")
		if got := run("store", "ls"); got.code != 0 {
			t.Errorf("with the profile: %+v", got)
		}
		t.Setenv("MIRUVOR_ENDPOINTS", "127.0.0.1:1")
		if got := run("store", "ls", "--timeout", "200ms"); got.code != 5 {
			t.Errorf("the environment does not win: %+v", got)
		}
		write("endpoint: x\n")
		if got := run("store", "ls"); got.code != 2 || !strings.Contains(got.err, `unknown key "endpoint"`) || !strings.Contains(got.err, file) {
			t.Errorf("a profile with a mistake: %+v", got)
		}
		t.Setenv("MIRUVOR_PROFILE", file+".no")
		if got := run("store", "ls"); got.code != 2 || !strings.Contains(got.err, "no such file") {
			t.Errorf("a profile that is not there: %+v", got)
		}
	})
}

func TestVersionAndHelpNeedNoCluster(t *testing.T) {
	if got := run("--version"); got.code != 0 || !strings.HasPrefix(got.out, "miructl ") {
		t.Errorf("--version: %+v", got)
	}
	for _, command := range []string{"", "cluster", "store", "shard", "kv", "playground --help", "completion bash"} {
		if got := run(strings.Fields(command)...); got.code != 0 || got.out == "" {
			t.Errorf("%q: %+v", command, got)
		}
	}
}

func expect(t *testing.T, got, want said) {
	t.Helper()
	if got != want {
		t.Errorf("exit code %d\n%s%s\nwant exit code %d\n%s%s", got.code, got.out, got.err, want.code, want.out, want.err)
	}
}
