package launch

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
)

func TestThePlannerAddsOnlyWhatIsMissing(t *testing.T) {
	p := Planner{BinDir: "bin", Host: "h", NextPort: 1}
	for want, d := range map[string]Daemon{
		"bin/miruvor-kvnode --data-dir=d --addr=h:1 --metrics-addr=127.0.0.1:2":           p.Store(Daemon{DataDir: "d"}),
		"bin/miruvor-router --addr=h:3 --redis-addr=h:4 --http-addr=off --metrics-addr=m": p.Router(Daemon{HTTPAddr: "off", MetricsAddr: "m"}),
		"bin/miruvor-pd --data-dir=d/b --addr=h:9 --etcd-client-addr=h:10 --etcd-peer-addr=h:11 --metrics-addr=127.0.0.1:12 --shards=4 " +
			"--name=b --initial-cluster=a=h:7,b=h:11": p.Drivers(Daemon{Shards: 4}, "d/a", "d/b")[1],
	} {
		if got := d.Spec("", "").Command(); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestProcessesShareTheCores(t *testing.T) {
	for _, c := range []struct{ cores, processes, want int }{{1, 5, 1}, {2, 5, 1}, {5, 5, 1}, {8, 5, 2}, {64, 5, 13}} {
		if got := share(c.cores, c.processes); got != c.want {
			t.Errorf("%d processes on %d cores use %d each, want %d", c.processes, c.cores, got, c.want)
		}
	}
}

func TestAwaitRetriesUntilSuccessOrAFatalError(t *testing.T) {
	exited := errors.New("exited")
	for last, want := range map[error]error{nil: nil, Fatal(exited): exited} {
		checks := 0
		err := Await(t.Context(), time.Minute, func(context.Context) error {
			checks++
			if checks < 2 {
				return errors.New("not yet")
			}
			return last
		})
		if !errors.Is(err, want) || checks != 2 {
			t.Errorf("got %v after %d checks, want %v after 2", err, checks, want)
		}
	}
}

func TestAwaitReportsTheReasonAndNotTheDeadline(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		noLeader, first := errors.New("no leader"), true
		err := Await(t.Context(), 4*PollInterval, func(ctx context.Context) error {
			if first {
				first = false
				return noLeader
			}
			<-ctx.Done()
			return ctx.Err()
		})
		if !errors.Is(err, noLeader) {
			t.Errorf("got %v", err)
		}
	})
}

// Programs that start a playground depend on the format.
func TestTheReadyFileFormatIsStable(t *testing.T) {
	r := Ready{
		PD:      []ReadyPD{{"127.0.0.1:7510", 1, "run pd"}},
		Stores:  []ReadyStore{{1, "127.0.0.1:7610", 2, "/d", "/l", "run it"}},
		Routers: []ReadyRouter{{GRPC: "127.0.0.1:7400", HTTP: "127.0.0.1:7402", PID: 3, Command: "run router"}},
	}
	file := filepath.Join(t.TempDir(), "ready.json")
	if err := r.Write(file); err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	var got, want any
	if err := json.Unmarshal(text, &got); err != nil {
		t.Fatal(err)
	}
	const agreed = `{"pd":[{"addr":"127.0.0.1:7510","pid":1,"command":"run pd"}],
		"stores":[{"id":1,"addr":"127.0.0.1:7610","pid":2,"data_dir":"/d","log_dir":"/l","command":"run it"}],
		"routers":[{"grpc":"127.0.0.1:7400","http":"127.0.0.1:7402","pid":3,"command":"run router"}]}`
	if err := json.Unmarshal([]byte(agreed), &want); err != nil {
		t.Fatal(err)
	}
	a, _ := json.Marshal(got)
	b, _ := json.Marshal(want)
	if string(a) != string(b) {
		t.Errorf("wrote %s, agreed on %s", a, b)
	}
}
