package report

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/diagpb"
)

func TestACPUProfileWaitsForThatOfTheOtherDaemonInTheProcess(t *testing.T) {
	for busy, want := range map[time.Duration]cause{5 * time.Second: "", time.Hour: errProfiling} {
		waittest.InVirtualTime(t, func(t *testing.T) {
			began := time.Now()
			s := &source{contacted: true, get: func(context.Context, *diagpb.GetPageRequest) ([]byte, error) {
				if time.Since(began) <= busy {
					return nil, errors.New("cpu profiling already in use")
				}
				return nil, nil
			}}
			c := &collector{config: Config{CPUProfile: 5 * time.Second}}
			_, why := c.readInTurn(t.Context(), s, page{id: diagpb.Page_PAGE_CPU_PROFILE, clean: func(b []byte) ([]byte, error) { return b, nil }})
			if why != string(want) {
				t.Errorf("with a profiler that is busy for %v: %q, want %q", busy, why, want)
			}
		})
	}
}
