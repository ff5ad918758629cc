package cluster_test

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/tools/internal/usage"
	"github.com/miruvor/miruvor/tools/miruload/cluster"
	"github.com/miruvor/miruvor/tools/miruload/target"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// Each installed peer is started, written to and stopped. The others are skipped.
func TestThePeersReplicateAndStop(t *testing.T) {
	etcd := binary("etcd", "../../../.cache/bin/etcd")
	redis := binary("redis-server", "/usr/bin/redis-server")
	for name, c := range map[string]struct {
		binary string
		target string
		needs  string
		start  func(context.Context) (*cluster.Cluster, error)
	}{
		"etcd": {etcd, "etcd", "needs etcd in PATH or in .cache/bin", func(ctx context.Context) (*cluster.Cluster, error) { return cluster.Etcd(ctx, etcd) }},
		"redis": {redis, "redis", redistest.NeedsRedis, func(ctx context.Context) (*cluster.Cluster, error) {
			return cluster.Redis(ctx, redis, "everysec")
		}},
	} {
		t.Run(name, func(t *testing.T) {
			if c.binary == "" {
				t.Skip(c.needs)
			}
			running, err := c.start(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			stopped := false
			defer func() {
				if !stopped {
					running.Stop()
				}
			}()
			if len(running.Processes) != 3 {
				t.Errorf("%d processes", len(running.Processes))
			}
			writeAndRead(t, c.target, running.Endpoints(c.target))
			processes := running.Processes
			running.Stop()
			stopped = true
			for _, p := range processes {
				if _, err := usage.Take([]usage.Process{p}); err == nil {
					t.Errorf("%s (pid %d) still runs", p.Kind, p.PID)
				}
			}
		})
	}
}

func writeAndRead(t *testing.T, name string, endpoints []string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	kv, err := target.Open(ctx, name, target.Options{Endpoints: endpoints, Callers: 1, WaitReplicas: 2})
	if err != nil {
		t.Fatal(err)
	}
	defer kv.Close()
	if err := kv.Put(ctx, []byte("k"), []byte("v")); err != nil {
		t.Fatal(err)
	}
	if value, found, err := kv.Get(ctx, []byte("k")); err != nil || !found || string(value) != "v" {
		t.Errorf("%q, %v, %v", value, found, err)
	}
}

func binary(name, elsewhere string) string {
	if path, err := exec.LookPath(name); err == nil {
		return path
	}
	if path, err := filepath.Abs(elsewhere); err == nil {
		if _, err := os.Stat(path); err == nil {
			return path
		}
	}
	return ""
}

func TestAFailedStartShowsTheServersLogTail(t *testing.T) {
	broken := filepath.Join(t.TempDir(), "server")
	if err := os.WriteFile(broken, []byte("#!/bin/sh\necho no such flag; exit 3\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	_, err := cluster.Etcd(t.Context(), broken)
	if err == nil || !strings.Contains(err.Error(), "exit status 3") || !strings.Contains(err.Error(), "no such flag") {
		t.Errorf("got %v", err)
	}
}

func TestTheReadyFileListsTheServers(t *testing.T) {
	file := filepath.Join(t.TempDir(), "ready.json")
	text := `{"pd":[{"addr":"a","pid":1}],"stores":[{"id":1,"addr":"b","pid":2},{"id":2,"pid":3}],` +
		`"routers":[{"grpc":"127.0.0.1:7400","redis":"127.0.0.1:7401","pid":4}]}`
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	ready, err := cluster.ReadReady(file)
	if err != nil {
		t.Fatal(err)
	}
	want := []usage.Process{{Kind: "pd", PID: 1}, {Kind: "kvnode", PID: 2}, {Kind: "kvnode", PID: 3}, {Kind: "router", PID: 4}}
	got := ready.Processes()
	for i, p := range want {
		if len(got) != len(want) || got[i] != p {
			t.Fatalf("%v, want %v", got, want)
		}
	}
	for target, want := range map[string]string{
		"miruvor": "127.0.0.1:7400", "miruvor-unary": "127.0.0.1:7400", "miruvor-redis": "127.0.0.1:7401", "miruvor-http": "",
	} {
		if addrs := strings.Join(ready.Endpoints(target), ","); addrs != want {
			t.Errorf("%s: %q, want %q", target, addrs, want)
		}
	}
}
