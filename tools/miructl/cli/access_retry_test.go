package cli_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// lostReplyAccess loses the reply to its first change, which replaces the caller's password.
type lostReplyAccess struct {
	pdpb.UnimplementedAccessServer
	changed atomic.Bool
}

func (a *lostReplyAccess) authenticate() error {
	if a.changed.Load() {
		return status.Error(codes.Unauthenticated, "authentication failed")
	}
	return nil
}

func (a *lostReplyAccess) change() error {
	if err := a.authenticate(); err != nil {
		return err
	}
	a.changed.Store(true)
	return status.Error(codes.Unavailable, "the reply was lost")
}

func (a *lostReplyAccess) WhoAmI(context.Context, *pdpb.WhoAmIRequest) (*pdpb.WhoAmIResponse, error) {
	return &pdpb.WhoAmIResponse{}, a.authenticate()
}

func (a *lostReplyAccess) GetAccess(context.Context, *pdpb.GetAccessRequest) (*pdpb.GetAccessResponse, error) {
	return &pdpb.GetAccessResponse{Policy: &pdpb.AccessPolicy{Users: []*pdpb.User{{Name: "admin"}}}}, a.authenticate()
}

func (a *lostReplyAccess) SetAccess(context.Context, *pdpb.SetAccessRequest) (*pdpb.SetAccessResponse, error) {
	return nil, a.change()
}

func (a *lostReplyAccess) SetPassword(context.Context, *pdpb.SetPasswordRequest) (*pdpb.SetPasswordResponse, error) {
	return nil, a.change()
}

func TestALostReplyDoesNotLoseTheCallersNewPassword(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		for _, line := range []string{"user passwd", "user passwd admin"} {
			l, err := nettest.Listen("127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			pd := twoShards()
			pd.addr = l.Addr().String()
			server := grpc.NewServer()
			pdpb.RegisterPDServer(server, pd)
			pdpb.RegisterDiscoveryServer(server, pd)
			pdpb.RegisterAccessServer(server, &lostReplyAccess{})
			go server.Serve(l)
			t.Cleanup(server.Stop)

			args := strings.Fields(line + " --generate-password")
			if got := pd.run(args...); got.code != 4 || len(strings.Fields(got.out)) != 1 {
				t.Errorf("%s: want an unknown outcome and the password, got %+v", line, got)
			}
			if got := pd.run(args...); got.code != 3 || got.out != "" {
				t.Errorf("%s with the old password: want a refusal, got %+v", line, got)
			}
		}
	})
}
