package client_test

import (
	"context"
	"strings"
	"testing"

	"google.golang.org/grpc"

	"github.com/miruvor/miruvor/internal/testutil/nettest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// olderAccess is a driver that drops quotas of storage. With newGet it has just replaced one that knows them.
type olderAccess struct {
	pdpb.UnimplementedAccessServer
	newGet bool
}

func (a olderAccess) GetAccess(context.Context, *pdpb.GetAccessRequest) (*pdpb.GetAccessResponse, error) {
	return &pdpb.GetAccessResponse{Policy: &pdpb.AccessPolicy{}, KnowsStorageQuotas: a.newGet}, nil
}

func (olderAccess) SetAccess(context.Context, *pdpb.SetAccessRequest) (*pdpb.SetAccessResponse, error) {
	return &pdpb.SetAccessResponse{}, nil
}

func TestAnOlderDriverCannotDropAQuotaOfStorageUnnoticed(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		for _, newGet := range []bool{false, true} {
			l, err := nettest.Listen("127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			server := grpc.NewServer()
			pdpb.RegisterAccessServer(server, olderAccess{newGet: newGet})
			go server.Serve(l)
			t.Cleanup(server.Stop)
			c, err := client.Open([]string{l.Addr().String()}, client.Options{Dial: nettest.Dial})
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { c.Close() })
			set := func(q *pdpb.Quota) error {
				_, err := c.EditAccess(t.Context(), func(p *pdpb.AccessPolicy) error {
					p.Quota = q
					return nil
				})
				return err
			}
			if err := set(&pdpb.Quota{Keys: 1}); err != nil {
				t.Error(err)
			}
			if err := set(&pdpb.Quota{StorageBytes: 1}); err == nil || !strings.Contains(err.Error(), "without quotas of storage") || client.Refused(err) == newGet {
				t.Errorf("after a new driver's get: %t: %v", newGet, err)
			}
		}
	})
}
