package etcd

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/url"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// authorityKey is where gRPC puts the host and port that a client has dialed. The gateway puts the header Host there.
const authorityKey = ":authority"

// statusService answers what clients ask about the cluster itself.
type statusService struct{ *Server }

// members lists this router and the others with the same default namespace, ordered by ID.
func (s *Server) members(ctx context.Context) []member {
	all := []member{s.self}
	if isLoopback(s.self.addr) {
		if addr, remote := dialed(ctx); remote {
			return []member{{s.self.id, addr}}
		}
	}
	if table := s.config.Calls.Routes.Table(); table != nil {
		for _, r := range table.Routers {
			// A client on another machine would take a loopback address for its own.
			if r.EtcdAddr != "" && r.EtcdNamespace == s.config.Namespace && (isLoopback(s.self.addr) || !isLoopback(r.EtcdAddr)) {
				all = append(all, memberAt(r.EtcdAddr))
			}
		}
	}
	slices.SortFunc(all, func(a, b member) int { return cmp.Compare(a.id, b.id) })
	return slices.Compact(all)
}

// dialed returns the address at which a client on another machine has reached this router. It prefers the one that the
// client names, because a container's port may be published under any address.
func dialed(ctx context.Context) (addr string, remote bool) {
	from, ok := peer.FromContext(ctx)
	if !ok || from.LocalAddr == nil || isLoopback(from.LocalAddr.String()) {
		return "", false
	}
	for _, named := range metadata.ValueFromIncomingContext(ctx, authorityKey) {
		if u, err := url.Parse("//" + named); err == nil && u.Host == named && u.Hostname() != "" && u.Port() != "" {
			return named, true
		}
	}
	return from.LocalAddr.String(), true
}

func isLoopback(addr string) bool {
	host, _, _ := net.SplitHostPort(addr)
	return host == "localhost" || net.ParseIP(host).IsLoopback()
}

// MemberList asks no store, so clients find the other routers during an outage too.
//
// Patroni lists the members before it logs in, and gives up at an error. So a guest gets a list too. If the cluster has
// authentication, that has only the router which it has reached anyway.
func (s statusService) MemberList(ctx context.Context, _ *pb.MemberListRequest) (*pb.MemberListResponse, error) {
	if s.isGuest(ctx) {
		members := s.members(ctx)
		if s.config.Guard.Enabled() {
			members = slices.DeleteFunc(members, func(m member) bool { return m.id != s.self.id })
		}
		return s.memberList(&pb.ResponseHeader{MemberId: s.self.id, RaftTerm: raftTerm}, members), nil
	}
	_, sp, done, err := s.admit(ctx, call{name: "member_list"})
	if err != nil {
		return nil, err
	}
	defer done()
	return s.memberList(s.header(sp, 0), s.members(ctx)), nil
}

func (s *Server) memberList(header *pb.ResponseHeader, members []member) *pb.MemberListResponse {
	scheme := "http://"
	if s.config.TLS.Enabled() {
		scheme = "https://"
	}
	response := &pb.MemberListResponse{Header: header}
	for _, m := range members {
		response.Members = append(response.Members, &pb.Member{ID: m.id, Name: m.addr, ClientURLs: []string{scheme + m.addr}})
	}
	return response
}

// Status names the first member as the leader, because clients expect one among the members. The revision stands for
// the index of the log.
func (s statusService) Status(ctx context.Context, _ *pb.StatusRequest) (*pb.StatusResponse, error) {
	ctx, sp, done, err := s.admit(ctx, call{name: "status"})
	if err != nil {
		return nil, err
	}
	defer done()
	header, err := s.currentHeader(ctx, sp)
	if err != nil {
		return nil, err
	}
	size, quota, alarms, err := s.storage(ctx, sp)
	if err != nil {
		return nil, err
	}
	index := uint64(header.Revision)
	response := &pb.StatusResponse{
		Header: header, Version: version, StorageVersion: version, DowngradeInfo: &pb.DowngradeInfo{},
		Leader: s.members(ctx)[0].id, RaftTerm: raftTerm, RaftIndex: index, RaftAppliedIndex: index,
		DbSize: size, DbSizeInUse: size, DbSizeQuota: quota,
	}
	for _, alarm := range alarms {
		// Scripts match this text, and the message's own String varies its spaces from build to build.
		response.Errors = append(response.Errors, fmt.Sprintf("memberID:%d alarm:%v ", alarm.MemberID, alarm.Alarm))
	}
	return response, nil
}

// storage returns an etcd's size and quota, and the alarm NOSPACE while that quota or another of the caller's is full.
func (s *Server) storage(ctx context.Context, sp *space) (size, quota int64, alarms []*pb.AlarmMember, _ error) {
	namespace := s.config.Guard.Policy().Namespace(sp.id.name)
	if namespace == nil {
		return 0, 0, nil, rpctypes.ErrGRPCStopped
	}
	size, quota = int64(s.config.StorageBytes(ctx, guard.NamespaceOf(namespace))), int64(namespace.GetQuota().GetStorageBytes())
	if (quota > 0 && size >= quota) || guard.From(ctx).AtQuota() {
		alarms = []*pb.AlarmMember{{MemberID: s.self.id, Alarm: pb.AlarmType_NOSPACE}}
	}
	return size, quota, alarms, nil
}

// Alarm disarms nothing, because NOSPACE lasts exactly as long as its cause.
func (s statusService) Alarm(ctx context.Context, r *pb.AlarmRequest) (*pb.AlarmResponse, error) {
	if r.Action == pb.AlarmRequest_ACTIVATE {
		return nil, unserved("the cluster raises its own issues: see miructl cluster status")
	}
	ctx, sp, done, err := s.admit(ctx, call{name: "alarm"})
	if err != nil {
		return nil, err
	}
	defer done()
	response := &pb.AlarmResponse{}
	response.Header, err = s.currentHeader(ctx, sp)
	if err == nil && r.Action == pb.AlarmRequest_GET && r.Alarm != pb.AlarmType_CORRUPT {
		_, _, response.Alarms, err = s.storage(ctx, sp)
	}
	return response, err
}

// Defragment does nothing, because stores free the space of trimmed history by themselves.
func (s statusService) Defragment(ctx context.Context, _ *pb.DefragmentRequest) (*pb.DefragmentResponse, error) {
	header, err := s.probe(ctx, "defragment")
	return &pb.DefragmentResponse{Header: header}, err
}

// probe is a whole call that only reads the revision.
func (s *Server) probe(ctx context.Context, name string) (*pb.ResponseHeader, error) {
	ctx, sp, done, err := s.admit(ctx, call{name: name})
	if err != nil {
		return nil, err
	}
	defer done()
	return s.currentHeader(ctx, sp)
}

func (s *Server) currentHeader(ctx context.Context, sp *space) (*pb.ResponseHeader, error) {
	head, err := sp.head(ctx)
	if err != nil {
		return nil, toEtcd(err)
	}
	return s.header(sp, head.Revision), nil
}
