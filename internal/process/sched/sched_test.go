package sched

import (
	"io/fs"
	"os"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestProcsFollowTheCPULimitAgainUnlessFixed(t *testing.T) {
	runtime.SetDefaultGOMAXPROCS()
	limit := runtime.GOMAXPROCS(0)
	start := limit + 3 // as if the limit fell while there were extra processors
	for name, c := range map[string]struct {
		env  string
		flag bool
		want int
	}{
		"default":             {want: limit},
		"flag":                {flag: true, want: start},
		"environment":         {env: strconv.Itoa(start), want: start},
		"invalid environment": {env: "many", want: limit},
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("GOMAXPROCS", c.env)
			procs.fixed = false
			if c.flag {
				SetProcs(start)
			} else {
				runtime.GOMAXPROCS(start)
			}
			AddProcs(4)
			AddProcs(2)
			if AddProcs(-4); runtime.GOMAXPROCS(0) != start+2 {
				t.Errorf("GOMAXPROCS is %d, want %d", runtime.GOMAXPROCS(0), start+2)
			}
			if AddProcs(-2); runtime.GOMAXPROCS(0) != c.want {
				t.Errorf("GOMAXPROCS ends at %d, want %d", runtime.GOMAXPROCS(0), c.want)
			}
		})
	}
}

func TestTheTimerSlackIsRestored(t *testing.T) {
	slack := func() time.Duration {
		ns, err := unix.PrctlRetInt(unix.PR_GET_TIMERSLACK, 0, 0, 0, 0)
		if err != nil {
			t.Log(err)
			t.Skip("needs a kernel with timer slack (PR_GET_TIMERSLACK)")
		}
		return time.Duration(ns)
	}
	defer SetTimerSlack(time.Millisecond)()
	restore := SetTimerSlack(time.Microsecond)
	during := slack()
	if restore(); during != time.Microsecond || slack() != time.Millisecond {
		t.Errorf("the slack was %v and is %v", during, slack())
	}
}

func TestNoServerBypassesTheCPULimit(t *testing.T) {
	bypass, root := regexp.MustCompile(`runtime\.(NumCPU\(|GOMAXPROCS\([^0])`), os.DirFS("../../..")
	for _, dir := range []string{"internal", "kvnode", "pd", "router", "shard"} {
		err := fs.WalkDir(root, dir, func(path string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") || strings.HasPrefix(path, "internal/testutil/") {
				return err
			}
			text, err := fs.ReadFile(root, path)
			if bypass.Match(text) != (path == "internal/process/sched/sched.go") {
				t.Errorf("%s: size by runtime.GOMAXPROCS(0), and change it only in internal/process/sched", path)
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}
