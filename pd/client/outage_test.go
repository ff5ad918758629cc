package client

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func TestRegisterWaitsForADriverAndLogsTheCauseOnce(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		const addr = "127.0.0.1:7510" // in memory, where a driver listens only later
		var log safeBuffer
		c := open(t, slog.New(slog.NewTextHandler(&log, nil)), addr)
		registered := make(chan error, 1)
		go func() {
			_, err := c.Register(t.Context(), &pdpb.RegisterRequest{})
			registered <- err
		}()
		waittest.Until(t, "trouble is told", func() bool { return c.Trouble() != nil })
		if err := c.Trouble(); !strings.Contains(err.Error(), "register") || !strings.Contains(err.Error(), addr) {
			t.Errorf("trouble: %v", err)
		}
		pd := startPD(t, addr)
		waittest.Until(t, "it is asked, and does not lead", func() bool { return pd.count() > 10 })
		pd.setLeads(true, "")
		if err := <-registered; err != nil {
			t.Error(err)
		}
		if err := c.Trouble(); err != nil {
			t.Errorf("trouble remains: %v", err)
		}
		if n := strings.Count(log.String(), "level=WARN"); n < 1 || n > 4 {
			t.Errorf("%d warnings:\n%s", n, log.String())
		}
	})
}

// After a long outage the backoffs last hours. The first call that succeeds wakes all others.
func TestOneSuccessEndsEveryBackoff(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		a := startPD(t, "127.0.0.1:0")
		c, err := Open([]string{a.addr}, Options{Dial: nettest.Dial, MaxBackoff: time.Hour})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		ctx, cancel := context.WithCancel(t.Context())
		attached := make(chan error, 1)
		reached := c.nextReached()
		// A round that failed, and the pause after it.
		go func() {
			backOff(ctx, time.Hour, reached)
			attached <- c.AttachRouter(ctx, &pdpb.RouterReport{})
		}()
		registered := make(chan error, 1)
		go func() {
			_, err := c.Register(ctx, &pdpb.RegisterRequest{})
			registered <- err
		}()
		waittest.Until(t, "a call fails", func() bool { return a.count() > 0 && c.Trouble() != nil })
		a.setLeads(true, "")
		if err := <-registered; err != nil {
			t.Error(err)
		}
		waittest.Until(t, "the router is attached", func() bool {
			a.mu.Lock()
			defer a.mu.Unlock()
			return a.routers == 1
		})
		cancel()
		if err := <-attached; !errors.Is(err, context.Canceled) {
			t.Errorf("ended with %v", err)
		}
	})
}
