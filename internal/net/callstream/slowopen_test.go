package callstream_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/net/callstream"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
)

func TestCallsDoNotWaitForASlowConnectionThatStillSucceeds(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		f, connected := newFar(), make(chan struct{})
		s := start(t, callstream.Config{ConnectWait: time.Millisecond, Open: func(ctx context.Context) (callstream.Wire, error) {
			select {
			case <-connected:
				return f.open(ctx)
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		}})
		try := func() error { return s.Send(&newCall("k", time.Minute).Call) }
		waittest.Until(t, "calls are refused", func() bool { return errors.As(try(), new(*callstream.DownError)) })
		close(connected)
		waittest.UntilNil(t, "calls are accepted", try)
	})
}
