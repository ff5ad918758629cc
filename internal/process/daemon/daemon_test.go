package daemon

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"testing"

	"github.com/spf13/pflag"
)

type runner func(context.Context) error

func (r runner) Run(ctx context.Context) error { return r(ctx) }

func execute(t *testing.T, run runner, args ...string) error {
	t.Helper()
	cmd := Command(Daemon{
		Name: "testd", Short: "A daemon", Flags: func(*pflag.FlagSet) {},
		Start: func(Common) (Runner, error) { return run, nil },
	})
	cmd.SetArgs(append([]string{"--timer-slack=0"}, args...)) // leave the test process alone
	return cmd.ExecuteContext(t.Context())
}

func TestThePidFileExistsWhileTheDaemonRuns(t *testing.T) {
	file := filepath.Join(t.TempDir(), "pid")
	err := execute(t, func(context.Context) error {
		text, err := os.ReadFile(file)
		if got := strings.TrimSpace(string(text)); err != nil || got != strconv.Itoa(os.Getpid()) {
			t.Errorf("the pid file says %q (%v)", got, err)
		}
		return nil
	}, "--pid-file", file, "--log-level", "error")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(file); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the pid file outlives the daemon: %v", err)
	}
}

func TestDaemonReturnsTheResultOfRun(t *testing.T) {
	broken := errors.New("broken")
	if err := execute(t, func(context.Context) error { return broken }); !errors.Is(err, broken) {
		t.Errorf("got %v", err)
	}
	if err := execute(t, nil, "--log-level", "loud"); err == nil || !strings.Contains(err.Error(), "loud") {
		t.Errorf("an unknown log level: %v", err)
	}
}

func TestDaemonUsesTheConfiguredNumberOfCores(t *testing.T) {
	before := runtime.GOMAXPROCS(0)
	t.Cleanup(func() { runtime.GOMAXPROCS(before) })
	for _, want := range []int{before + 1, before} {
		err := execute(t, func(context.Context) error {
			if got := runtime.GOMAXPROCS(0); got != want {
				t.Errorf("it uses %d cores, not %d", got, want)
			}
			return nil
		}, "--cores", strconv.Itoa(want))
		if err != nil {
			t.Fatal(err)
		}
	}
}
