package daemon

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"runtime/debug"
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
	arenas, again := os.Getenv("ARENAS"), os.Getenv(reexecuted) != ""
	report := runner(func(context.Context) error {
		fmt.Printf("%d %s again=%t slack=%d arenas=%s pacer=%t",
			os.Getpid(), os.Getenv("CHOSEN"), again, slack, arenas, debug.SetGCPercent(defaultPercent) != defaultPercent)
		return nil
	})
	Main(Daemon{
		Name: "testd", Flags: func(*pflag.FlagSet) {},
		Environment: func() []string { return []string{"CHOSEN=program", fmt.Sprint("ARENAS=", runtime.GOMAXPROCS(0))} },
		Start:       func(Common) (Runner, error) { return report, nil },
	})
}

func TestEachRuntimeSettingHasAFlag(t *testing.T) {
	inherited, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
	if err != nil {
		t.Skipf("this kernel has no timer slack: %v", err)
	}
	for flags, want := range map[string]string{
		"":                      "again=true slack=5000000 arenas=3 pacer=true",
		"--gc-headroom-bytes=0": "again=true slack=5000000 arenas=3 pacer=false",
		"--timer-slack=1ms --malloc-tuning=false": "again=true slack=1000000 arenas= pacer=true",
		"--timer-slack=0":                         fmt.Sprintf("again=true slack=%d arenas=3 pacer=true", inherited),
		"--timer-slack=0 --malloc-tuning=false":   fmt.Sprintf("again=false slack=%d arenas= pacer=true", inherited),
	} {
		cmd := exec.Command(os.Args[0], strings.Fields("--cores=3 "+flags)...)
		cmd.Env = append(os.Environ(), asDaemon+"=1", "CHOSEN=user", "GOGC=")
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("%q: %v", flags, err)
		}
		if string(out) != fmt.Sprintf("%d user %s", cmd.Process.Pid, want) {
			t.Errorf("%q: process %d printed %q, want %q", flags, cmd.Process.Pid, out, want)
		}
	}
}

func TestRuntimeFlagsOutOfRangeAreRefused(t *testing.T) {
	for _, arg := range [][]string{{"--timer-slack", "-1ms"}, {"--timer-slack", "5s"}, {"--gc-headroom-bytes", "2000000000"}} {
		if err := execute(t, nil, arg...); err == nil || !strings.Contains(err.Error(), arg[0]) {
			t.Errorf("%v: %v", arg, err)
		}
	}
}
