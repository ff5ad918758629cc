package pd

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/health"
	"github.com/miruvor/miruvor/proto/pdpb"
)

func limitStorage(bytes uint64) func(*pdpb.AccessPolicy) error {
	return func(p *pdpb.AccessPolicy) error {
		p.Quota = &pdpb.Quota{StorageBytes: bytes}
		p.Users[0].Quota = &pdpb.Quota{StorageBytes: bytes}
		return nil
	}
}

func TestAnOlderRouterCannotIgnoreAQuotaOfStorageUnnoticed(t *testing.T) {
	p := startOn(t, member.Client(t), protected(t))
	admin := openAs(t, p.Addr(), tlsconfig.Files{}, "admin", "admin-secret")
	editAccess(t, admin, setEnabled(false))
	attachOld := func() (detach func()) {
		ctx, detach := context.WithCancel(t.Context())
		attached, _ := stub(t, p.Addr()).AttachRouter(ctx)
		attached.Send(&pdpb.RouterReport{GrpcAddr: "old:1", NewestLevel: uint32(level.Newest)})
		attached.Recv()
		return detach
	}
	reported := func() (found bool) {
		p.leading().withView(func(v *cluster.View) {
			found = slices.ContainsFunc(health.Issues(v.Inspect(time.Now())), func(i health.Issue) bool { return i.Kind == pdpb.FindingQuotaIgnored })
		})
		return found
	}

	detach := attachOld()
	_, err := admin.EditAccess(slowCall(t), limitStorage(100))
	wantError(t, err, "router old:1 is too old for a quota of storage")
	detach()
	waittest.UntilNil(t, "the quota is set", func() error {
		_, err := admin.EditAccess(t.Context(), limitStorage(100))
		return err
	})
	defer attachOld()()
	waittest.Until(t, "health names the router", reported)
	editAccess(t, admin, addUser("ann"))
	editAccess(t, admin, limitStorage(0))
	if reported() {
		t.Error("health names the router although no quota is left")
	}
}
