package cli

import (
	"context"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
)

func TestOnlyAPowerOffShortensTheWaitOfTheStopHook(t *testing.T) {
	for _, c := range []struct {
		job        string
		from, want time.Duration
	}{
		{"poweroff.target        start waiting", 0, 5 * time.Second},
		{"halt.target            start waiting", 0, 5 * time.Second},
		{"poweroff.target        start waiting", 61 * time.Second, 65 * time.Second},
		{"reboot.target          start waiting", 0, time.Hour},
		{"before-poweroff.target start waiting", 0, time.Hour},
	} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			began := time.Now()
			wait, cancel := context.WithTimeout(t.Context(), time.Hour)
			defer cancel()
			ctx, stop := untilPowerOff(wait, func(context.Context) string {
				if time.Since(began) < c.from {
					return ""
				}
				return "311 miruvor-kvnode.service stop  running\n274 " + c.job + "\n"
			})
			defer stop()
			<-ctx.Done()
			if took := time.Since(began); took != c.want {
				t.Errorf("%+v: waited %v", c, took)
			}
		})
	}
}
