package cli_test

import (
	"context"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// GrantStop grants store 1 only.
func (f *fakePlacement) GrantStop(_ context.Context, r *pdpb.GrantStopRequest) (*pdpb.GrantStopResponse, error) {
	if r.Store != 1 {
		return &pdpb.GrantStopResponse{Obstacle: "store 1 holds the grant"}, f.fails
	}
	return &pdpb.GrantStopResponse{ForMs: 60_000}, f.fails
}

func (f *fakePlacement) ReleaseStop(context.Context, *pdpb.ReleaseStopRequest) (*pdpb.ReleaseStopResponse, error) {
	return &pdpb.ReleaseStopResponse{}, f.fails
}

func TestOKToStopTakesTheGrantWhereItCan(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		for _, c := range []struct {
			args   string
			driver codes.Code
			code   int
			want   string
		}{
			{"1", codes.OK, 0, "until store 1 is back, for at most 1m0s"},
			{"2", codes.OK, 6, "must not be stopped now: store 1 holds the grant"},
			{"2 --dry-run", codes.OK, 0, "can be stopped"},
			{"1", codes.PermissionDenied, 0, "warning: no grant was taken"},
			{"1 --release", codes.OK, 0, "holds no grant"},
			{"1 --release --dry-run", codes.OK, 2, "leave out"},
		} {
			pd := twoShards()
			pd.placement.stopRemarks, pd.placement.fails = []string{"it can be stopped now"}, status.Error(c.driver, "no")
			got := pd.start(t).run(strings.Fields("store ok-to-stop " + c.args)...)
			if got.code != c.code || !strings.Contains(got.out+got.err, c.want) {
				t.Errorf("%s, %v: exit code %d and %q, want %d and %q", c.args, c.driver, got.code, got.out+got.err, c.code, c.want)
			}
		}
	})
}
