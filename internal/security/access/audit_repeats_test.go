package access

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
)

func TestADayOfDeltasTakesFewLinesAndHidesNoOtherEvent(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		var log strings.Builder
		audit, _ := OpenAudit("", slog.New(slog.NewTextHandler(&log, nil)))
		lines := func(e Event, times int) int {
			log.Reset()
			host := e.Remote
			for port := range times {
				e.Remote = fmt.Sprintf("%s:%d via [::1]:%[2]d", host, port)
				audit.Record(e)
				time.Sleep(10 * time.Second) // it advances the fake clock
			}
			return strings.Count(log.String(), "\n")
		}
		got := lines(Event{User: "backup", Remote: "10.0.0.1", Action: "ExportAccess", Outcome: Done}, 8640)
		if got != repeatBurst+23 || !strings.Contains(log.String(), "repeats_omitted=359") {
			t.Errorf("%d lines: %.5000s", got, &log)
		}
		if got := lines(Event{User: "root", Remote: "10.0.0.1", Action: "IsolateNamespace", Outcome: Done}, 60); got != repeatBurst {
			t.Errorf("%d lines for an isolation that waits", got)
		}
		for e, times := range map[Event]int{
			{User: "eve", Remote: "10.0.0.1", Action: "ExportAccess", Outcome: Done}:      repeatBurst,
			{User: "backup", Remote: "10.0.0.2", Action: "ExportAccess", Outcome: Done}:   repeatBurst,
			{User: "backup", Remote: "10.0.0.1", Action: "ExportAccess", Outcome: Failed}: 100,
			{User: "backup", Remote: "10.0.0.1", Action: "SetAccess", Outcome: Done}:      100,
		} {
			if got := lines(e, times); got != times {
				t.Errorf("%+v: %d lines for %d events", e, got, times)
			}
		}
	})
}
