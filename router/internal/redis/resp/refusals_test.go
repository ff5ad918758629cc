package resp

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/redislimit"
)

func TestAStreakOfRefusalsIsLoggedEachMinuteAndEndsByItself(t *testing.T) {
	var log strings.Builder
	r, now := newRefusals(slog.New(slog.NewTextHandler(&log, nil))), time.Now()
	for range 600 {
		now = now.Add(time.Second)
		r.add(refusalKind{"shop", "zadd", redislimit.Member}, "ERR \x1b", now)
	}
	if got := log.String(); strings.Count(got, "\n") != 10 || !strings.Contains(got, `namespace=shop command=zadd limit=member refusals=61 error="ERR \x1b"`) {
		t.Errorf("the log has:\n%s", got)
	}
	if got := r.recent(now.Add(streakGap - time.Second)); len(got) != 1 || got[0].Count != 600 {
		t.Errorf("before its end: %v", got)
	}
	if got := r.recent(now.Add(streakGap)); len(got) != 0 {
		t.Errorf("after its end: %v", got)
	}
}

func TestRefusalsOfManyKindsAreBoundedAndAllCounted(t *testing.T) {
	var log strings.Builder
	r, now := newRefusals(slog.New(slog.NewTextHandler(&log, nil))), time.Now()
	for i := range 10_000 {
		r.add(refusalKind{fmt.Sprint("n", i/100), fmt.Sprint("c", i%100), redislimit.Key}, "ERR", now)
	}
	streaks, total := r.recent(now), uint64(0)
	for _, s := range streaks {
		total += s.Count
	}
	lines := strings.Count(log.String(), "\n")
	if len(streaks) != maxStreaks+1 || r.perNamespace["n0"] != maxNamespaceStreaks+1 || total != 10_000 || lines != maxRefusalLines {
		t.Errorf("%d refusals in %d streaks, %v, and %d lines", total, len(streaks), r.perNamespace, lines)
	}
}
