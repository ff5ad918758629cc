package daemon

import (
	"log/slog"
	"runtime/debug"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/miruvor/miruvor/internal/process/memory"
	"github.com/miruvor/miruvor/internal/text/input"
)

func TestMemorySetsGosLimitUnlessTheEnvironmentDoes(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	for variable, want := range map[string]memory.Size{"": 182 * memory.MiB, "1GiB": 1 << 30} {
		t.Setenv("GOMEMLIMIT", variable)
		debug.SetMemoryLimit(1 << 30)
		var log strings.Builder
		Memory{Divide: memory.GoOnly}.apply(input.Memory{Size: 256 * memory.MiB}, nil, slog.New(slog.NewTextHandler(&log, nil)))
		if got := debug.SetMemoryLimit(-1); got != int64(want) || !strings.Contains(log.String(), "go_limit="+want.String()) {
			t.Errorf("GOMEMLIMIT=%s: limit %d, log %s", variable, got, &log)
		}
		if warned := strings.Contains(log.String(), "may run out of memory"); warned != (variable != "") {
			t.Errorf("GOMEMLIMIT=%s: %s", variable, &log)
		}
	}
}

func TestMemoryBelowTheMinimumIsRefused(t *testing.T) {
	if err := (Memory{Min: memory.MinStore}).check(512); err == nil || !strings.Contains(err.Error(), "at least 512MiB") {
		t.Error(err)
	}
}

func TestAPercentageGivesAtLeastTheMinimum(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	available, _ := memory.Available()
	for percent, want := range map[float64]memory.Size{50: available / 2 / memory.MiB * memory.MiB, 0.0001: memory.MinDriver} {
		var log strings.Builder
		Memory{Min: memory.MinDriver, Divide: memory.GoOnly}.apply(input.Memory{Percent: percent}, []string{"miruvor-pd"}, slog.New(slog.NewTextHandler(&log, nil)))
		if !strings.Contains(log.String(), " memory="+want.String()) || strings.Contains(log.String(), "WARN") {
			t.Errorf("%v%% of %v: %s", percent, available, &log)
		}
	}
}

func TestADaemonWarnsIfOthersShareTheMemoryThatItPlans(t *testing.T) {
	for _, c := range []struct {
		source, other, cgroup string
		configured            []string
		want                  bool
	}{
		{memory.Machine, "bash", "own", nil, false},
		{memory.Machine, "bash", "own", []string{"miruvor-pd"}, true},
		{memory.Machine, "miruvor-pd", "other", nil, true},
		{memory.Cgroup, "miruvor-pd", "own", nil, true},
		{memory.Cgroup, "miruvor-pd", "other", []string{"miruvor-pd"}, false},
	} {
		proc := fstest.MapFS{
			"1/comm": {Data: []byte("miruvor-kvnode\n")}, "1/cgroup": {Data: []byte("own")},
			"2/comm": {Data: []byte(c.other)}, "2/cgroup": {Data: []byte(c.cgroup)},
		}
		var log strings.Builder
		warnOfSharing(c.source, c.configured, neighbours(proc, 1, c.source == memory.Cgroup), slog.New(slog.NewTextHandler(&log, nil)))
		if warned := log.Len() > 0; warned != c.want {
			t.Errorf("%+v: logged %q", c, &log)
		}
	}
}
