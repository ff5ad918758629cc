package cli_test

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"go.uber.org/goleak"

	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/tools/miruload/cli"
	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/target/targettest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func miruload(args ...string) (code int, out, errOut string) {
	var o, e bytes.Buffer
	code = cli.Run(context.Background(), args, &o, &e)
	return code, o.String(), e.String()
}

// inMemory is miruload for virtual time, in which a load always gets its full duration.
func inMemory(args ...string) (code int, out, errOut string) {
	var o, e bytes.Buffer
	code = cli.RunWithoutSignals(dial.NewContext(context.Background(), nettest.Dial), args, &o, &e)
	return code, o.String(), e.String()
}

// short is a load that ends soon.
func short(r *targettest.Router, more ...string) []string {
	return append([]string{
		"run", "--endpoints", r.Addr, "--keys", "50", "--callers", "4", "--warmup", "0s", "--duration", "300ms",
		"--server-pids", fmt.Sprint(os.Getpid()),
	}, more...)
}

func TestALoadWritesItsResultFiles(t *testing.T) {
	for _, name := range []string{"miruvor", "miruvor-unary"} {
		t.Run(name, func(t *testing.T) {
			waittest.InVirtualTime(t, func(t *testing.T) {
				r := targettest.NewRouter(t)
				dir := t.TempDir()
				json, html := filepath.Join(dir, "run.json"), filepath.Join(dir, "run.html")
				code, out, errOut := inMemory(short(r, "--target", name, "--mix", "ycsb-a", "--connections", "2",
					"--verify", "--json", json, "--html", html)...)
				if code != 0 {
					t.Fatalf("exit code %d: %s", code, errOut)
				}
				for _, part := range []string{name + ": ycsb-a over 50 keys (zipfian)", "update", "all servers", "0 wrong"} {
					if !strings.Contains(out, part) {
						t.Errorf("no %q in\n%s", part, out)
					}
				}
				if !strings.Contains(errOut, "deleted 50 keys") || r.Keys() > 0 {
					t.Errorf("%d keys are left: %s", r.Keys(), errOut)
				}
				b, err := result.ReadFile(json)
				if err != nil {
					t.Fatal(err)
				}
				run := b.Cells[0].Rounds[0]
				if run.Operations == 0 || run.CPUPerOp[result.Total] <= 0 || run.Verify.Reads == 0 || len(run.Errors) > 0 {
					t.Errorf("%+v", run)
				}
				if page, err := os.ReadFile(html); err != nil || !bytes.Contains(page, []byte("<svg")) {
					t.Errorf("no charts in %s: %v", html, err)
				}

				code, out, errOut = inMemory("compare", json, json)
				if code != 0 || !strings.Contains(out, "+0.0 %") {
					t.Errorf("exit code %d: %s%s", code, out, errOut)
				}
			})
		})
	}
}

func TestTheHelpLeadsWithRun(t *testing.T) {
	_, out, _ := miruload("--help")
	if !regexp.MustCompile(`(?s)Test your cluster:\n  run [^\n]*\n\n.*\n  clean .*own clusters:\n.*\n  bench `).MatchString(out) {
		t.Error(out)
	}
}

func TestAnOpenLoopFromTheCommandLine(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		r := targettest.NewRouter(t)
		code, out, errOut := inMemory(short(r, "--rate", "500")...)
		if code != 0 || !strings.Contains(out, "500 operations due per second") {
			t.Errorf("exit code %d: %s%s", code, out, errOut)
		}
	})
}

// keepKeys runs a load that leaves its keys, and returns their prefix.
func keepKeys(t *testing.T, r *targettest.Router, more ...string) string {
	t.Helper()
	code, _, errOut := inMemory(short(r, append(more, "--keep")...)...)
	if code != 0 {
		t.Fatalf("exit code %d: %s", code, errOut)
	}
	return regexp.MustCompile(`under (\S+)`).FindStringSubmatch(errOut)[1]
}

func TestARunFillsUnlessKeysAreReused(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		r := targettest.NewRouter(t)
		code, _, errOut := inMemory(short(r)...)
		if code != 0 || !strings.Contains(errOut, "filled") || !strings.Contains(errOut, "deleted 50 keys") {
			t.Errorf("exit code %d: %s", code, errOut)
		}
		code, _, errOut = inMemory(short(r, "--reuse", keepKeys(t, r))...)
		if code != 0 || strings.Contains(errOut, "fill") {
			t.Errorf("with --reuse: exit code %d: %s", code, errOut)
		}
	})
}

func TestKeysOfEverySizeStayUnderThePrefixAndAreDeleted(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		for _, size := range []string{"2", "4079", "4096"} {
			r := targettest.NewRouter(t)
			prefix := keepKeys(t, r, "--key-size", size, "--prefix", "app/")
			code, _, errOut := inMemory("clean", "--endpoints", r.Addr, prefix)
			if code != 0 || !strings.Contains(errOut, "deleted 50 keys") || r.Keys() > 0 {
				t.Errorf("size %s: exit code %d, and %d keys are left: %s", size, code, r.Keys(), errOut)
			}
		}
	})
}

func TestAStoreThatRefusesEverythingIsReported(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		r := targettest.NewRouter(t)
		prefix := keepKeys(t, r)
		r.Refuse(kvpb.Reason_REASON_TOO_LARGE)
		code, out, errOut := inMemory(short(r, "--reuse", prefix, "--mix", "put")...)
		if code != 0 || !strings.Contains(out, "failed: refused TOO_LARGE") {
			t.Errorf("exit code %d: %s%s", code, out, errOut)
		}
	})
}

func TestUsageErrorsAreExplained(t *testing.T) {
	r := targettest.NewRouter(t)
	for _, c := range []struct {
		args []string
		code int
		says string
	}{
		{[]string{"run", "--colour"}, 2, "--colour"},
		{[]string{"run", "extra"}, 2, "extra"},
		{[]string{"clean", "--endpoints", r.Addr, ""}, 2, "not the prefix of a run"},
		{[]string{"clean", "--endpoints", r.Addr, "app/"}, 2, "not the prefix of a run"},
		{[]string{"clean", "--endpoints", r.Addr, "miruload-"}, 2, "not the prefix of a run"},
		{short(r, "--reuse", "app/"), 2, "not the prefix of a run"},
		{short(r, "--reuse", "miruload-5f0c91ab/", "--prefix", "app/"), 2, "leave --prefix out"},
		{short(r, "--reuse", "miruload-5f0c91ab/"), 1, "is missing"},
		{short(r, "--prefix", "a\nb"), 2, "control characters"},
		{short(r, "--reuse", strings.Repeat("a", 4096)+"miruload-5f0c91ab/"), 2, "not the prefix of a run"},
		{short(r, "--key-size", "4097"), 1, "1 to 4096"},
		{short(r, "--target", "etcd", "--namespace", "shop"), 1, "only for Miruvor"},
		{short(r, "--target", "miruvor-unary", "--mix", "ranges"), 1, "choose miruvor or etcd"},
		{short(r, "--target", "miruvor-redis"), 1, "by default 7401"},
		{short(r, "--target", "miruvor-http"), 1, "by default 7402"},
		{[]string{"compare", "one.json"}, 2, "2 arg"},
		{[]string{"compare", "/nowhere/a.json", "/nowhere/b.json"}, 1, "/nowhere/a.json"},
		{short(r, "--mix", "fly"), 1, "ycsb-a"},
		{short(r, "--target", "mongo"), 1, "choose etcd"},
		{short(r, "--connections", "0"), 1, "--connections"},
		{short(r, "--ready-file", "/nowhere/ready.json"), 1, "--server-pids"},
		{[]string{"run", "--ready-file", "/nowhere/ready.json"}, 1, "/nowhere/ready.json"},
		{[]string{"run", "--server-pids", "999999999"}, 1, "no process 999999999"},
		{[]string{"bench", "--only", "mongo"}, 1, "redis-always"},
		{[]string{"redis", "--only", "mongo"}, 2, "wal-sync"},
		{[]string{"durability", "--callers", "1,0"}, 2, "--callers is 0: it must be positive"},
		{[]string{"sweep", "--only", "weather"}, 2, "callers, shards, value, keys"},
		{[]string{"sweep", "--rounds", "21"}, 2, "from 1 to 20"},
		{[]string{"sweep", "--window", "1us"}, 2, "at least 100ms"},
		{[]string{"sweep", "--most", "-1"}, 2, "--most is -1"},
		{[]string{"sweep", "--points", "16"}, 2, "name it with --only"},
		{[]string{"sweep", "--only", "shards", "--points", "0"}, 2, "--points is 0"},
		{[]string{"sweep", "--mixes", "fly"}, 2, "ycsb-a"},
		{[]string{"targets", "--only", "puts"}, 2, "redis-get, oxia, memory, lone, shards"},
		{[]string{"scripts", "--redis", "/nowhere"}, 1, "install redis-server"},
		{[]string{"watch", "--etcd", "/nowhere"}, 1, "install etcd"},
		{[]string{"capacity", "--stores", "2"}, 2, "from 3 to"},
		{[]string{"capacity", "--callers-per-store", "0"}, 2, "must be positive"},
	} {
		code, _, errOut := miruload(c.args...)
		if code != c.code || !strings.Contains(errOut, c.says) {
			t.Errorf("%v: exit code %d, want %d; %q, want %q in it", c.args, code, c.code, errOut, c.says)
		}
	}
}
