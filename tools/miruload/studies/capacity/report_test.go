package capacity

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/tools/internal/usage"
	"github.com/miruvor/miruvor/tools/miruload/runner"
)

// measured is a load so short that it uses up the shares of any machine. The first CPU time is a
// router's, and the others are of stores.
func measured(stores, calls int, cpuMs ...int) *size {
	sample := runner.Sample{Calls: calls, Took: time.Microsecond}
	kind := "router"
	for _, ms := range cpuMs {
		sample.ByProcess = append(sample.ByProcess, usage.Spent{Process: usage.Process{Kind: kind}, CPU: time.Duration(ms) * time.Millisecond})
		kind = "kvnode"
	}
	return &size{stores: stores, samples: map[string]*runner.Load{"puts": {Samples: []runner.Sample{sample}}}}
}

func TestTheBusiestProcessSetsTheBound(t *testing.T) {
	s := &study{
		Runner: &runner.Runner{Only: runner.Only{"puts"}}, Stores: []int{3, 6}, StoresPerRouter: 3,
		sizes: []*size{measured(3, 1000, 50, 80, 90, 70), measured(6, 2000, 120, 60, 100)},
	}
	const gain = 5 // the column, which those of the busiest store, the busiest router and the bound follow
	got := s.report().Tables[0].Rows[1][gain : gain+4]
	if want := []string{"2.00 (2.00 to 2.00)", "50.0 us", "60.0 us", "1.50 (1.50 to 1.50)"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}

	s.sizes[1].samples["puts"].Samples[0].Took = time.Hour
	if table := s.report().Tables[0]; !strings.HasSuffix(table.Rows[1][gain], "*") || !strings.Contains(table.Title, "*") {
		t.Errorf("idle processes are not marked: %+v", table)
	}

	s.unlimited = errors.New("permission denied")
	r := s.report()
	if r.Tables[0].Rows[1][gain] != "-" || len(r.Charts) > 0 || !strings.Contains(r.Intro[0], "permission denied") {
		t.Errorf("without cgroups, the report must give the cause and no gain: %+v", r)
	}
}
