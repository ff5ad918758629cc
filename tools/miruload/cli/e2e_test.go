package cli_test

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/tools/internal/delay"
	"github.com/miruvor/miruvor/tools/internal/usage"
	"github.com/miruvor/miruvor/tools/miruload/cluster"
	"github.com/miruvor/miruvor/tools/miruload/target"
)

// Reads match the writes, every process is measured, and the cluster is cleaned up.
func TestEndToEndALoadOnARealClusterVerifies(t *testing.T) {
	bin := os.Getenv("MIRUVOR_BIN")
	if bin == "" {
		t.Skip("needs the built binaries: make e2e")
	}
	running, err := cluster.Miruvor(t.Context(), bin)
	if err != nil {
		t.Fatal(err)
	}
	defer running.Stop()
	var pids []string
	for _, p := range running.Processes {
		pids = append(pids, strconv.Itoa(p.PID))
	}
	for _, target := range []string{"miruvor", "miruvor-unary"} {
		code, out, errOut := miruload("run", "--target", target, "--endpoints", strings.Join(running.Endpoints(target), ","),
			"--server-pids", strings.Join(pids, ","), "--mix", "read=5,update=3,insert=1,rmw=1", "--distribution", "zipfian",
			"--keys", "2000", "--callers", "32", "--warmup", "200ms", "--duration", "2s", "--verify")
		if code != 0 || !strings.Contains(out, " 0 wrong") || strings.Contains(out, "failed") {
			t.Errorf("%s: exit code %d\n%s%s", target, code, out, errOut)
		}
		for _, kind := range []string{"pd", "kvnode", "router"} {
			if !strings.Contains(out, "\n"+kind+" ") {
				t.Errorf("%s: no %s was charged\n%s", target, kind, out)
			}
		}
	}
	running.Stop()
	for _, p := range running.Processes {
		if _, err := usage.Take([]usage.Process{p}); err == nil {
			t.Errorf("%s (pid %d) still runs", p.Kind, p.PID)
		}
	}
}

// The delays reach a put: it needs a round trip to the leader, one to a follower, and a sync.
func TestEndToEndAPutWithTLSWaitsForTheDelays(t *testing.T) {
	bin := os.Getenv("MIRUVOR_BIN")
	if bin == "" {
		t.Skip("needs the built binaries: make e2e")
	}
	if err := delay.CheckTracer(t.Context()); err != nil {
		t.Skipf("needs strace, and the right to trace a process\n%v", err)
	}
	delays := cluster.Delays{RoundTrip: 10 * time.Millisecond, Sync: 5 * time.Millisecond}
	layout := cluster.Layout{Stores: 3, Routers: 1, Shards: 1, LogOnDisk: true, TLS: true, Delays: delays}
	running, err := cluster.Daemons(t.Context(), bin, layout, t.Output())
	if err != nil {
		t.Fatal(err)
	}
	defer running.Stop()
	credentials, err := running.TLS().Client()
	if err != nil || !running.TLS().Enabled() {
		t.Fatalf("the cluster has no certificates (%v)", err)
	}
	kv, err := target.Open(t.Context(), "miruvor", target.Options{Endpoints: running.Endpoints("miruvor"), Credentials: credentials})
	if err != nil {
		t.Fatal(err)
	}
	defer kv.Close()
	for range 5 { // the first also opens connections
		began := time.Now()
		err := kv.Put(t.Context(), []byte("k"), []byte("v"))
		if took, least := time.Since(began), 2*delays.RoundTrip+delays.Sync; err != nil || took < least {
			t.Fatalf("a put took %v (%v), want at least %v", took, err, least)
		}
	}
	if took, err := running.MedianSync(); err != nil || took < delays.Sync {
		t.Errorf("a sync took %v (%v), want at least %v", took, err, delays.Sync)
	}
}

// Each study runs on clusters of its own, writes its reports, and stops all that
// it started.
func TestEndToEndStudiesOfRealClusters(t *testing.T) {
	bin := os.Getenv("MIRUVOR_BIN")
	if bin == "" {
		t.Skip("needs the built binaries: make e2e")
	}
	for name, c := range map[string]struct {
		args []string
		says string
	}{
		"sweep":     {[]string{"sweep", "--only=callers", "--most=4", "--window=200ms"}, "Cost by callers"},
		"failover":  {[]string{"failover", "--rounds=1", "--callers=4"}, "Time to the first acknowledged write"},
		"moves":     {[]string{"moves", "--shard-bytes=1MiB", "--value-sizes=4096", "--rounds=1", "--rate=50", "--window=1s"}, "A store returns"},
		"big":       {[]string{"big", "--keys=5000", "--window=500ms"}, "scan: records per second"},
		"full":      {[]string{"full", "--keys=1000", "--shards=2", "--memory=512MiB", "--kvrocks=/nowhere"}, "2 shards"},
		"scan":      {[]string{"scan", "--keys=20000"}, "SCAN of Redis"},
		"etcd-api":  {[]string{"etcd-api", "--etcd=", "--keys=600", "--holders=9", "--writers=2", "--rounds=1", "--window=200ms", "--warm-up=1ms"}, "with trimming"},
		"watch":     {[]string{"watch", "--etcd=", "--watchers=50", "--rate=200", "--prefix-rate=20", "--rounds=1", "--window=300ms"}, "one prefix"},
		"recording": {[]string{"recording", "--value-sizes=100", "--callers=4", "--rounds=1", "--turn=100ms"}, "ratio of the control"},
		"etcd-large": {[]string{
			"etcd-large", "--namespace-bytes=2MiB", "--rate=100", "--duration=600ms", "--window=200ms",
		}, "read all"},
		"etcd-tenants": {[]string{
			"etcd-tenants", "--etcd=", "--api-servers=2", "--warm-up=1ms", "--window=1s",
		}, "The greedy tenant"},
		"transactions": {[]string{
			"transactions", "--etcd=", "--callers=4", "--hot-callers=4", "--scan-keys=200", "--rounds=1", "--window=50ms",
		}, "MGET beside writes"},
		"scripts": {[]string{"scripts", "--callers=2", "--duration=20ms"}, "MULTI of two writes"},
		// The backlog is counted work, so its bound holds on any machine.
		"fairness": {[]string{"fairness", "--elements=20000", "--clients=64", "--duration=200ms", "--max-backlog=8192"}, "etcd: watches"},
		"collections": {[]string{
			"collections", "--only=small,aged,large", "--callers=4", "--keys=20", "--elements=2000", "--rounds=1", "--window=20ms",
		}, "Large collections"},
		"backup": {[]string{
			"backup", "--shards=2", "--every=200ms", "--rounds=1", "--callers=4", "--rate=200", "--keys=200", "--many-keys=2000",
		}, "Backup and restore of 2,000 keys"},
		"redis": {[]string{
			"redis", "--only=peers,combined", "--kvrocks=/nowhere", "--valkey=redis-server", "--callers=2", "--keys=20", "--rounds=1", "--window=1ms",
		}, "one client: MSET of 10, in a namespace"},
		"durability": {[]string{
			"durability", "--only=loopback", "--callers=2", "--keys=20", "--rounds=1", "--window=1ms", "--before=" + bin,
		}, "default of --before"},
		"capacity": {[]string{
			"capacity", "--stores=3", "--shards-per-store=1", "--callers-per-store=2", "--keys-per-store=20", "--restore-keys=50", "--rounds=1", "--window=20ms",
		}, "Capacity for transfers"},
		"targets": {[]string{
			"targets", "--only=oxia,deletions,disk", "--oxia=/nowhere", "--rounds=1", "--window=200ms",
			"--keys=1000", "--deletions=2000", "--few-keys=1000", "--many-keys=20000",
		}, "get, 20,000 keys, page cache dropped"},
	} {
		t.Run(name, func(t *testing.T) {
			if testing.Short() && name != "scripts" { // One study is enough to test their runner.
				t.Skip("too long for -short: make e2e runs it")
			}
			dir := t.TempDir()
			code, out, errOut := miruload(append(c.args, "--bin-dir="+bin, "--dir="+dir)...)
			if code != 0 || !strings.Contains(out, c.says) {
				t.Fatalf("exit code %d\n%s%s", code, out, errOut)
			}
			for _, ending := range []string{".html", ".md", ".json"} {
				if _, err := os.Stat(filepath.Join(dir, name+ending)); err != nil {
					t.Error(err)
				}
			}
		})
	}
}
