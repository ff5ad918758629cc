package script_test

import (
	"runtime"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/heaptest"
	"github.com/miruvor/miruvor/router/internal/redis/script"
)

// The runtime keeps a stopped timer while it is neither the first nor the last of a processor's timers.
func TestALargeScriptHoldsNoMemoryAfterItsEnd(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	startTimers := func(d time.Duration) {
		for range 100 {
			timer := time.AfterFunc(d, func() {})
			t.Cleanup(func() { timer.Stop() })
		}
	}
	e := script.NewEngine(script.Config{Timeout: 2 * time.Hour})
	startTimers(time.Hour)
	probe := heaptest.Start(func() int64 { return 0 })

	got := eval(t.Context(), e, `ARGV[1] = string.rep("x", 4000000) return redis.call("ping")`, func() error {
		startTimers(3 * time.Hour)
		return nil
	})

	if got != ":1\r\n" {
		t.Fatalf("the script returned %q", got)
	}
	probe.Sample("after the script")
	probe.Check(t, 1<<20)
}
