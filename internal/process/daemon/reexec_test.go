package daemon

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/spf13/pflag"
	"golang.org/x/sys/unix"
)

// With this variable the test binary is a daemon that prints its settings.
const asDaemon = "TEST_AS_DAEMON"

func TestMain(m *testing.M) {
	if os.Getenv(asDaemon) == "" {
		os.Exit(m.Run())
	}
	// Read before Main, so that only a second execution can have changed them.
	slack, _ := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
	again := os.Getenv(reexecuted) != ""
	report := runner(func(context.Context) error {
		fmt.Printf("%d again=%t slack=%d", os.Getpid(), again, slack)
		return nil
	})
	Main(Daemon{
		Name: "testd", Flags: func(*pflag.FlagSet) {},
		Start: func(Common) (Runner, error) { return report, nil },
	})
}

func TestEachRuntimeSettingHasAFlag(t *testing.T) {
	inherited, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
	if err != nil {
		t.Log(err)
		t.Skip("needs a kernel with timer slack (PR_GET_TIMERSLACK)")
	}
	for flags, want := range map[string]string{
		"":                  "again=true slack=5000000",
		"--timer-slack=1ms": "again=true slack=1000000",
		"--timer-slack=0":   fmt.Sprintf("again=false slack=%d", inherited),
	} {
		cmd := exec.Command(os.Args[0], strings.Fields(flags)...)
		cmd.Env = append(os.Environ(), asDaemon+"=1")
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("%q: %v", flags, err)
		}
		if string(out) != fmt.Sprintf("%d %s", cmd.Process.Pid, want) {
			t.Errorf("%q: process %d printed %q, want %q", flags, cmd.Process.Pid, out, want)
		}
	}
}

func TestRuntimeFlagsOutOfRangeAreRefused(t *testing.T) {
	for _, arg := range [][]string{{"--timer-slack", "-1ms"}, {"--timer-slack", "5s"}} {
		if err := execute(t, nil, arg...); err == nil || !strings.Contains(err.Error(), arg[0]) {
			t.Errorf("%v: %v", arg, err)
		}
	}
}
