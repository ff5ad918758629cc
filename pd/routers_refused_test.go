package pd

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// refusalOf returns what cluster health says about the refusal of a router.
func refusalOf(t *testing.T, admin *client.Client, addr string) string {
	t.Helper()
	status, err := admin.ClusterStatus(slowCall(t))
	if err != nil {
		t.Fatal(err)
	}
	i := slices.IndexFunc(status.Details, func(f *pdpb.Finding) bool { return f.Kind == pdpb.FindingRouterRefused && f.Router == addr })
	if i < 0 {
		return ""
	}
	return status.Details[i].What
}

func TestBothStreamsRefuseAnOldRouterAndHealthNamesIt(t *testing.T) {
	t.Parallel()
	p, admin, _, _ := startAt(t, level.Newest)
	driver := stub(t, p.Addr())
	from := func(addr string) context.Context {
		return client.Caller{Member: "router at " + addr}.Outgoing(slowCall(t))
	}
	watch := func(addr string, newest level.Level) error {
		req := &pdpb.WatchRoutesRequest{WithAccess: newest > level.First, KnowsNamespaces: newest >= level.Namespaces, NewestLevel: uint32(newest)}
		stream, _ := driver.WatchRoutes(from(addr), req)
		_, err := stream.Recv()
		return err
	}
	attach := func(addr string, newest level.Level) error {
		stream, _ := driver.AttachRouter(from(addr))
		_ = stream.Send(&pdpb.RouterReport{GrpcAddr: addr, NewestLevel: uint32(newest)})
		_, err := stream.Recv()
		return err
	}
	for newest, cause := range map[level.Level]string{
		level.First: "too old to check the users", level.Collections: "too old to keep databases", level.Pruning - 1: "too old to run scripts",
	} {
		for addr, call := range map[string]func(string, level.Level) error{"watches:1": watch, "attaches:1": attach} {
			wantError(t, call(addr, newest), cause)
			if got := refusalOf(t, admin, addr); !strings.Contains(got, cause) {
				t.Errorf("%s at level %d: health says %q", addr, newest, got)
			}
			if err := watch(addr, level.Newest); err != nil || refusalOf(t, admin, addr) != "" {
				t.Errorf("%s after its upgrade: %v, %q", addr, err, refusalOf(t, admin, addr))
			}
		}
	}
}

// An old router can attach between the decision to raise the level and the write.
func TestAnAttachedRouterIsRefusedOnceItIsTooOld(t *testing.T) {
	t.Parallel()
	p, _, _, _ := startAt(t, level.Pruning-1)
	stream, _ := stub(t, p.Addr()).AttachRouter(slowCall(t))
	report := func() error {
		_ = stream.Send(&pdpb.RouterReport{GrpcAddr: "r:1", NewestLevel: uint32(level.Pruning - 1)})
		_, err := stream.Recv()
		return err
	}
	if err := report(); err != nil {
		t.Fatal(err)
	}
	p.leading().withView(func(v *cluster.View) { v.SetLevel(level.Pruning) })
	wantError(t, report(), "too old to run scripts")
}
