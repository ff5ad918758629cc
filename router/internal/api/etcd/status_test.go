package etcd_test

import (
	"net/http"
	"slices"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

func TestStatusDescribesTheEtcd(t *testing.T) {
	p := openPort(t, router.Config{})
	p.must(p.put("k", strings.Repeat("v", 10_000)))
	maintenance := pb.NewMaintenanceClient(p.conn)
	s, err := maintenance.Status(t.Context(), &pb.StatusRequest{})
	p.must(err)
	if s.Version != "3.7.0" || s.Header.Revision != 2 || s.Leader != s.Header.MemberId || s.RaftTerm != s.Header.RaftTerm || s.DbSize < 10_000 {
		t.Errorf("the status is %v", s)
	}
	_, err = maintenance.Defragment(t.Context(), &pb.DefragmentRequest{})
	p.must(err)
	if alarms, err := maintenance.Alarm(t.Context(), &pb.AlarmRequest{}); err != nil || len(alarms.Alarms) > 0 {
		t.Errorf("the alarms are %v, %v", alarms, err)
	}
	if auth, err := pb.NewAuthClient(p.conn).AuthStatus(t.Context(), &pb.AuthStatusRequest{}); err != nil || auth.Enabled {
		t.Errorf("authentication is %v, %v", auth, err)
	}
}

func TestTheMembersAreTheRoutersOfTheSameEtcd(t *testing.T) {
	cluster := routertest.New(t, 3, 1)
	placement := &livetest.ListingPlacement{Placement: routertest.Placement{Cluster: cluster}, Policy: policyWith(theEtcd())}
	placement.List(&pdpb.RouterReport{}) // without the port
	placement.List(&pdpb.RouterReport{EtcdAddr: "127.0.0.1:1", EtcdNamespace: "other"})
	a, b := servePort(t, cluster, router.Config{Placement: placement}), servePort(t, cluster, router.Config{Placement: placement})

	want := []string{"http://" + a.Router.EtcdAddr(), "http://" + b.Router.EtcdAddr()}
	slices.Sort(want)
	for _, p := range []*port{a, b} {
		waittest.Until(t, "a router lists both members, and itself among them", func() bool {
			list, err := pb.NewClusterClient(p.conn).MemberList(t.Context(), &pb.MemberListRequest{})
			p.must(err)
			var urls []string
			for _, m := range list.Members {
				urls = append(urls, m.ClientURLs...)
			}
			slices.Sort(urls)
			return slices.Equal(urls, want) && slices.ContainsFunc(list.Members, func(m *pb.Member) bool { return m.ID == list.Header.MemberId })
		})
	}
}

func TestAMemberHasTheAdvertisedHost(t *testing.T) {
	p := openPort(t, router.Config{Advertise: "kv.test:7400"})
	list, err := pb.NewClusterClient(p.conn).MemberList(t.Context(), &pb.MemberListRequest{})
	p.must(err)
	if want := strings.Replace(p.Router.EtcdAddr(), "127.0.0.1", "http://kv.test", 1); list.Members[0].ClientURLs[0] != want {
		t.Errorf("the members are %v, want %s", list.Members, want)
	}
}

func TestCallsThatManageEtcdNameMiructl(t *testing.T) {
	p := openPort(t, router.Config{})
	_, err := pb.NewAuthClient(p.conn).UserAdd(t.Context(), &pb.AuthUserAddRequest{Name: "ann"})
	p.wantStatus(err, codes.Unimplemented, "miructl user")
	for path := range strings.FieldsSeq("cluster/member/add maintenance/hashkv maintenance/transfer-leadership maintenance/alarm auth/enable auth/role/list") {
		if code, page := p.http(http.MethodPost, "/v3/"+path, `{"action":"ACTIVATE"}`); code != http.StatusNotImplemented || !strings.Contains(page, "miructl") {
			t.Errorf("%s got %d %s", path, code, page)
		}
	}
}
