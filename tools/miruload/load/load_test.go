package load_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/tools/internal/usage"
	"github.com/miruvor/miruvor/tools/miruload/load"
	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/target"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// config is a load on a store, small enough for virtual time.
func config(s *store, mix string) load.Config {
	return load.Config{
		Target: "memory", Connections: []target.KV{s}, Mix: mix, Keys: 100, ValueBytes: 40,
		Callers: 10, Warmup: time.Second, Duration: 10 * time.Second, Timeout: 5 * time.Second,
	}
}

func run(t *testing.T, c load.Config, fill bool) *result.Run {
	t.Helper()
	l, err := load.New(c)
	if err != nil {
		t.Fatal(err)
	}
	if fill {
		if err := l.Fill(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	r, err := l.Run(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestAClosedLoopIsAsFastAsItsCallers(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		s := newStore(10 * time.Millisecond)
		r := run(t, config(s, "read=3,update=1"), true)

		near(t, "ops/s", r.OpsPerSecond, 10/0.010, 0.01)
		near(t, "p50", float64(r.Latency[result.All].P50), 10_000, 0.01)
		near(t, "p99.9", float64(r.Latency[result.All].P999), 10_000, 0.01)
		reads, updates := r.Latency["read"].Count, r.Latency["update"].Count
		if underWay := reads + updates - r.Operations; underWay < 0 || underWay > 10 {
			t.Errorf("%d reads and %d updates make %d operations, and what was under way at the end", reads, updates, r.Operations)
		}
		near(t, "share of reads", float64(reads)/float64(r.Operations), 0.75, 0.05)
		if len(r.Errors) > 0 || r.Missing > 0 || r.Unsent > 0 {
			t.Errorf("failed %v, missing %d, unsent %d", r.Errors, r.Missing, r.Unsent)
		}
		if s.busiest != 10 {
			t.Errorf("%d operations were under way at once, want 10", s.busiest)
		}
	})
}

func TestTheTimelineAddsUp(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		r := run(t, config(newStore(10*time.Millisecond), "get"), true)
		sum, last := 0.0, 0.0
		for _, i := range r.Timeline {
			sum += i.OpsPerSecond * (i.Seconds - last)
			last = i.Seconds
		}
		if len(r.Timeline) < 30 {
			t.Errorf("%d points", len(r.Timeline))
		}
		near(t, "end of the timeline", last, 10, 0.001)
		near(t, "operations", sum, float64(r.Operations), 0.01)
	})
}

func TestWarmupIsNotCounted(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		s := newStore(10 * time.Millisecond)
		began := time.Now()
		s.get = func(_ string, value []byte) ([]byte, error) {
			if time.Since(began) < 900*time.Millisecond {
				return nil, errUnknown
			}
			return value, nil
		}
		c := config(s, "get")
		r := run(t, c, false)
		if len(r.Errors) > 0 {
			t.Errorf("errors of the warm-up were counted: %v", r.Errors)
		}
		if s.gets <= int(r.Operations) {
			t.Errorf("%d gets, %d counted: there was no warm-up", s.gets, r.Operations)
		}
	})
}

// The store pauses for a second. In a closed loop that delays one operation per caller, which
// p99 misses. In an open loop it delays a tenth of all operations.
func TestAnOpenLoopMeasuresAPause(t *testing.T) {
	measure := func(rate float64) (p99, longest time.Duration) {
		waittest.InVirtualTime(t, func(t *testing.T) {
			s := newStore(10 * time.Millisecond)
			began := time.Now()
			s.get = func(_ string, value []byte) ([]byte, error) {
				if now := time.Since(began); now > 5*time.Second && now < 6*time.Second {
					<-time.After(6*time.Second - now) // with the lock held: everybody waits
				}
				return value, nil
			}
			c := config(s, "get")
			c.Rate, c.Callers = rate, 1
			r := run(t, c, false)
			p99 = time.Duration(r.Latency[result.All].P99) * time.Microsecond
			longest = time.Duration(r.Latency[result.All].Max) * time.Microsecond
		})
		return p99, longest
	}
	p99, longest := measure(0)
	if p99 > 20*time.Millisecond || longest < 900*time.Millisecond {
		t.Errorf("closed loop: p99 %v, longest %v", p99, longest)
	}
	if p99, _ := measure(50); p99 < 700*time.Millisecond {
		t.Errorf("open loop: p99 %v, though a tenth of the operations waited up to a second", p99)
	}
}

func TestAnOpenLoopKeepsItsRate(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := config(newStore(10*time.Millisecond), "get")
		c.Rate = 300
		r := run(t, c, false)
		near(t, "ops/s", r.OpsPerSecond, 300, 0.01)
		near(t, "p99", float64(r.Latency[result.All].P99), 10_000, 0.01)
		if r.Unsent != 0 {
			t.Errorf("%d were not sent", r.Unsent)
		}
	})
}

func TestAnOpenLoopReportsOverload(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := config(newStore(10*time.Millisecond), "get")
		c.Rate = 4000 // ten callers manage 1,000
		r := run(t, c, false)
		// 44,000 were due with the warm-up, 11,000 could be sent; none of those
		// due in the last seconds was.
		near(t, "unsent", float64(r.Unsent), 33_000, 0.05)
		near(t, "all that were due", float64(r.Latency[result.All].Count), 40_000, 0.01)
		// What was due in the warm-up and answered in the window is work of the
		// window, too: cost is divided by it.
		near(t, "ops/s", r.OpsPerSecond, 1000, 0.01)
		if p99 := r.Latency[result.All].P99; p99 < 5_000_000 {
			t.Errorf("p99 of %d us hides the queue", p99)
		}
	})
}

// The result must show a store that stops responding before the window ends.
func TestUnansweredOperationsAreCounted(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		s := newStore(10 * time.Millisecond)
		s.stalls, s.goesOn = time.Now().Add(8*time.Second), time.Now().Add(12*time.Second)
		r := run(t, config(s, "get"), false)
		if most := r.Latency[result.All].Max; most < 3_900_000 {
			t.Errorf("all were answered within %d us", most)
		}
		if at := r.Timeline[len(r.Timeline)-1]; at.OpsPerSecond != 0 {
			t.Errorf("throughput at the end: %+v", at)
		}
	})
}

func TestErrorsAreCountedByReasonAndDoNotSpin(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		s := newStore(time.Millisecond)
		s.put = func(string, []byte) (bool, error) {
			if s.puts%2 == 0 {
				return false, errRefused
			}
			return true, errUnknown
		}
		r := run(t, config(s, "put"), false)
		near(t, "refused", float64(r.Errors[errRefused.Error()]), float64(s.puts)/2, 0.2)
		near(t, "unknown", float64(r.Errors[errUnknown.Error()]), float64(s.puts)/2, 0.2)
		if r.Operations != 0 {
			t.Errorf("%d operations succeeded", r.Operations)
		}
		if s.puts > 12_000 {
			t.Errorf("%d attempts in 11 s by 10 callers", s.puts)
		}
	})
}

func TestATimeoutEndsAnOperation(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := config(newStore(time.Hour), "get")
		r := run(t, c, false)
		if n := r.Errors[context.DeadlineExceeded.Error()]; n == 0 || r.Operations != 0 {
			t.Errorf("%d timeouts, %d operations", n, r.Operations)
		}
	})
}

func TestFillWritesEveryKeyInSpiteOfErrors(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		s := newStore(time.Millisecond)
		s.put = func(string, []byte) (bool, error) {
			if s.puts%3 == 0 {
				return false, errRefused
			}
			return true, nil
		}
		r := run(t, config(s, "get"), true)
		if n := len(s.keys()); n != 100 || r.Missing != 0 {
			t.Errorf("%d keys, %d reads found none", n, r.Missing)
		}
	})
}

func TestFillGivesUpOnAStoreThatRefusesEverything(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		s := newStore(time.Millisecond)
		s.put = func(string, []byte) (bool, error) { return false, errRefused }
		l, err := load.New(config(s, "get"))
		if err != nil {
			t.Fatal(err)
		}
		if err := l.Fill(t.Context()); !errors.Is(err, errRefused) {
			t.Errorf("got %v", err)
		}
	})
}

func TestInsertsMakeNewKeysAndReadsFindThem(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		s := newStore(10 * time.Millisecond)
		r := run(t, config(s, "ycsb-d"), true)
		inserted := r.Latency["insert"].Count
		if n := int64(len(s.keys())); n < 100+inserted {
			t.Errorf("%d keys after %d inserts", n, inserted)
		}
		near(t, "share of inserts", float64(inserted)/float64(r.Operations), 0.05, 0.2)
		if r.Missing != 0 {
			t.Errorf("%d reads asked for keys that were not there yet", r.Missing)
		}
	})
}

func TestEveryKindOfOperationIsMeasured(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		s := newStore(10 * time.Millisecond)
		r := run(t, config(s, "scan=1,rmw=1"), true)
		near(t, "scan p50", float64(r.Latency["scan"].P50), 10_000, 0.01)
		near(t, "read-modify-write p50", float64(r.Latency["rmw"].P50), 20_000, 0.01)
	})
}

func TestCancellingEndsTheLoad(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		l, err := load.New(config(newStore(10*time.Millisecond), "get"))
		if err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		r, err := l.Run(ctx)
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v", err)
		}
		if r == nil || r.Operations == 0 || r.Seconds != 3-r.Load.WarmupSecs {
			t.Errorf("the result so far is %+v", r)
		}
		if took := time.Since(began); took > 4*time.Second {
			t.Errorf("ended after %v", took)
		}
	})
}

func TestServerCPUTimeIsMeasured(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := config(newStore(100*time.Microsecond), "get")
		c.Servers = []usage.Process{{Kind: "kvnode", PID: usage.Self().PID}, {Kind: "router", PID: usage.Self().PID}}
		c.Warmup, c.Duration = 100*time.Millisecond, time.Second
		r := run(t, c, false)
		if len(r.Servers) != 2 || r.CPUPerOp["kvnode"] <= 0 {
			t.Fatalf("servers %+v, CPU %v", r.Servers, r.CPUPerOp)
		}
		near(t, "total", r.CPUPerOp[result.Total], r.CPUPerOp["kvnode"]+r.CPUPerOp["router"], 1e-9)
		near(t, "CPU of all operations", r.CPUPerOp["kvnode"]*float64(r.Operations), float64(r.Servers[0].CPUMicros), 1e-9)
	})
}

func TestBadConfigurationsAreRefused(t *testing.T) {
	for what, spoil := range map[string]func(*load.Config){
		"mix":          func(c *load.Config) { c.Mix = "fly" },
		"distribution": func(c *load.Config) { c.Distribution = "odd" },
		"callers":      func(c *load.Config) { c.Callers = -1 },
		"value":        func(c *load.Config) { c.ValueBytes = 5 << 20 },
		"verify":       func(c *load.Config) { c.Verify, c.ValueBytes = true, 10 },
		"keys":         func(c *load.Config) { c.KeyBytes = 1 },
		"rate":         func(c *load.Config) { c.Rate = -1 },
		"duration":     func(c *load.Config) { c.Duration = time.Millisecond },
		"connections":  func(c *load.Config) { c.Connections = nil },
	} {
		c := config(newStore(0), "get")
		spoil(&c)
		if _, err := load.New(c); err == nil {
			t.Errorf("a bad %s was accepted", what)
		}
	}
}
