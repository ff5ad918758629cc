package watchdog

import (
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/proto/peerpb"
)

// addSteps adds steps that follow each other, each of which is seen by the given number of checks.
func (e *diskEvidence) addSteps(kind Kind, steps int, checks int64) {
	for range steps {
		for age := range checks {
			var ages [kinds]int64
			ages[kind] = age
			e.add(ages)
		}
	}
}

func TestVerdictsAndWarningsOfTheWatchdog(t *testing.T) {
	for name, c := range map[string]struct {
		kind             Kind
		steps            int
		checks           int64
		verdict, warning peerpb.DiskState
	}{
		"writes of 100 ms":           {ForegroundWrite, 100, 2, Good, Good},
		"a few writes of 200 ms":     {ForegroundWrite, 5, 4, Good, Slow},
		"writes of 200 ms for 3 s":   {ForegroundWrite, 15, 4, Slow, Slow},
		"background syncs of 200 ms": {BackgroundWrite, 100, 4, Good, Slow},
		"long computations":          {Mixed, 100, 15, Good, Good},
		"one write of 2 s":           {ForegroundWrite, 1, 40, Good, Hung},
		"one sync of 3 s":            {BackgroundWrite, 1, 60, Hung, Hung},
		"one read of 3 s":            {Read, 1, 60, Hung, Hung},
	} {
		var e diskEvidence
		e.addSteps(c.kind, c.steps, c.checks)
		if e.verdict.state() != c.verdict || e.warning.state() != c.warning {
			t.Errorf("%s: verdict %v, warning %v", name, e.verdict.state(), e.warning.state())
		}
		e.addSteps(c.kind, slowWarningLasts, 1)
		if e != (diskEvidence{}) {
			t.Errorf("%s: the disk has recovered, and %+v remains", name, e)
		}
	}
}

// Otherwise leaders would circle among stores whose disks are all slow.
func TestADiskNeverLooksWorseThanItsTwinHalfASecondApart(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var history []diskEvidence
		var e diskEvidence
		for range 10 {
			kind := Kind(rapid.IntRange(0, int(kinds)-1).Draw(t, "kind"))
			checks := rapid.Int64Range(1, 80).Draw(t, "checks")
			for n := range rapid.Int64Range(1, 300).Draw(t, "length") {
				var ages [kinds]int64
				ages[kind] = n % checks
				e.add(ages)
				history = append(history, e)
			}
		}
		for i := 10; i < len(history); i++ {
			a, b := history[i-10], history[i]
			if a.verdict.state() > b.warning.state() || b.verdict.state() > a.warning.state() {
				t.Fatalf("at check %d: %+v and %+v", i, a, b)
			}
		}
	})
}

func TestASlowDiskIsAProblemEvenIfAllAreSlow(t *testing.T) {
	d := New(Config{})
	d.status.Store(&diskStatus{verdict: Slow})
	for outclassed, want := range map[bool]string{true: pdpb.ProblemDiskSlow, false: pdpb.ProblemWritesSlow} {
		d.SetOutclassed(outclassed)
		if got := d.Problem().GetKind(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func BenchmarkWatchedStep(b *testing.B) {
	var s Step
	for b.Loop() {
		s.Begin()
		s.End()
	}
}

// A read of an empty pipe stands in for a compaction or a snapshot whose disk does not answer.
func TestStuckBackgroundWorkIsAHungDisk(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "000007.sst")
	if err := syscall.Mkfifo(file, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := os.ReadFile("/proc/self/syscall"); err != nil {
		t.Log(err)
		t.Skip("needs a kernel that provides /proc/self/syscall")
	}
	fd, err := syscall.Open(file, syscall.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer syscall.Close(fd)
	d := New(Config{Dirs: []string{dir}})
	var reader sync.WaitGroup
	reader.Go(func() { syscall.Read(fd, make([]byte, 1)) })

	checks := 0
	for deadline := time.Now().Add(time.Minute); d.Problem() == nil && time.Now().Before(deadline); checks++ {
		d.Check()
	}
	if p := d.Problem(); p.GetKind() != pdpb.ProblemDiskHung || !strings.Contains(p.What, "000007.sst") || checks < 2*hungChecks {
		t.Errorf("after %d checks: %v", checks, p)
	}

	syscall.Write(fd, []byte{0})
	reader.Wait()
	for range slowVerdictLasts {
		d.Check()
	}
	if p := d.Problem(); p != nil {
		t.Errorf("after the read: %v", p)
	}
}
