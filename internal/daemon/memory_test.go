package daemon

import (
	"log/slog"
	"runtime/debug"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/memory"
)

func TestMemorySetsGosLimitUnlessTheEnvironmentDoes(t *testing.T) {
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	for variable, want := range map[string]memory.Size{"": 182 * memory.MiB, "1GiB": 1 << 30} {
		t.Setenv("GOMEMLIMIT", variable)
		debug.SetMemoryLimit(1 << 30)
		var log strings.Builder
		Memory{Divide: memory.GoOnly}.apply(256*memory.MiB, slog.New(slog.NewTextHandler(&log, nil)))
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
