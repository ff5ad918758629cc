package etcd

import (
	"context"
	"strings"
	"unicode"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// method is one call of etcd's API. Both gRPC and the JSON gateway serve the table of [Server.methods].
type method struct {
	service, name string
	// paths are those of the JSON gateway, below /v3/.
	paths []string
	handler
}

// action returns the method's name in the audit log, such as "delete_range".
func (m method) action() string {
	var name strings.Builder
	for i, c := range m.name {
		if i > 0 && unicode.IsUpper(c) && unicode.IsLower(rune(m.name[i-1])) {
			name.WriteByte('_')
		}
		name.WriteRune(unicode.ToLower(c))
	}
	return name.String()
}

// handler has either unary or stream.
type handler struct {
	unary  func(ctx context.Context, receive func(any) error) (any, error)
	stream func(grpc.ServerStream) error
	// manyRequests says that the client's side is a stream too.
	manyRequests bool
	// readsOnly allows a refusal in place of the response.
	readsOnly bool
}

func (s *Server) methods() (all []method) {
	var service string
	add := func(name, paths string, h handler) {
		all = append(all, method{service, name, strings.Fields(paths), s.tracked(name, h)})
	}
	kv, watches, leases, about := kvService{s}, watchService{s}, leaseService{s}, statusService{s}

	service = "etcdserverpb.KV"
	add("Range", "kv/range", read(kv.Range))
	add("RangeStream", "", streamOut(kv.RangeStream))
	add("Put", "kv/put", unary(kv.Put))
	add("DeleteRange", "kv/deleterange", unary(kv.DeleteRange))
	add("Txn", "kv/txn", unary(kv.Txn))
	add("Compact", "kv/compaction", unary(kv.Compact))

	service = "etcdserverpb.Watch"
	add("Watch", "watch", streamBoth(func(stream grpc.ServerStream) error {
		return watches.Watch(&grpc.GenericServerStream[pb.WatchRequest, pb.WatchResponse]{ServerStream: stream})
	}))

	service = "etcdserverpb.Lease"
	add("LeaseGrant", "lease/grant", unary(leases.LeaseGrant))
	add("LeaseRevoke", "lease/revoke kv/lease/revoke", unary(leases.LeaseRevoke))
	add("LeaseTimeToLive", "lease/timetolive kv/lease/timetolive", read(leases.LeaseTimeToLive))
	add("LeaseLeases", "lease/leases kv/lease/leases", read(leases.LeaseLeases))
	add("LeaseKeepAlive", "lease/keepalive", streamBoth(func(stream grpc.ServerStream) error {
		return leases.LeaseKeepAlive(&grpc.GenericServerStream[pb.LeaseKeepAliveRequest, pb.LeaseKeepAliveResponse]{ServerStream: stream})
	}))

	service = "v3lockpb.Lock"
	add("Lock", "lock/lock", unary(overClient(s, "lock", v3lock.NewLockServer, v3lockpb.LockServer.Lock)))
	add("Unlock", "lock/unlock", unary(overClient(s, "unlock", v3lock.NewLockServer, v3lockpb.LockServer.Unlock)))

	service = "v3electionpb.Election"
	election := v3election.NewElectionServer
	add("Campaign", "election/campaign", unary(overClient(s, "campaign", election, v3electionpb.ElectionServer.Campaign)))
	add("Proclaim", "election/proclaim", unary(overClient(s, "proclaim", election, v3electionpb.ElectionServer.Proclaim)))
	add("Leader", "election/leader", read(overClient(s, "leader", election, v3electionpb.ElectionServer.Leader)))
	add("Resign", "election/resign", unary(overClient(s, "resign", election, v3electionpb.ElectionServer.Resign)))
	add("Observe", "election/observe", streamOut(s.observe))

	service = "etcdserverpb.Cluster"
	add("MemberList", "cluster/member/list", read(about.MemberList))
	for _, change := range []string{"Add", "Remove", "Update", "Promote"} {
		add("Member"+change, "cluster/member/"+strings.ToLower(change),
			refused("the members are the routers that have --etcd-addr: start or stop those, and see miructl store --help for the machines with data"))
	}

	service = "etcdserverpb.Maintenance"
	add("Status", "maintenance/status", read(about.Status))
	add("Alarm", "maintenance/alarm", read(about.Alarm))
	add("Defragment", "maintenance/defragment", read(about.Defragment))
	hashes := refused("all members read the same replicas: compare those with miructl cluster verify")
	add("Hash", "maintenance/hash", hashes)
	add("HashKV", "maintenance/hashkv", hashes)
	add("Snapshot", "maintenance/snapshot", streamOut(about.Snapshot))
	add("MoveLeader", "maintenance/transfer-leadership", refused("stores lead the shards, and members do not: use miructl shard transfer-leader"))
	add("Downgrade", "maintenance/downgrade", refused("the cluster has a feature level in place of etcd's version: see miructl cluster level --help"))

	service = "etcdserverpb.Auth"
	add("AuthStatus", "auth/status", read(about.AuthStatus))
	add("Authenticate", "auth/authenticate", read(about.Authenticate))
	for command, names := range map[string]string{
		"auth": "AuthEnable=enable AuthDisable=disable",
		"user": "UserAdd=user/add UserGet=user/get UserList=user/list UserDelete=user/delete UserChangePassword=user/changepw " +
			"UserGrantRole=user/grant UserRevokeRole=user/revoke",
		"role": "RoleAdd=role/add RoleGet=role/get RoleList=role/list RoleDelete=role/delete RoleGrantPermission=role/grant RoleRevokePermission=role/revoke",
	} {
		for pair := range strings.FieldsSeq(names) {
			name, path, _ := strings.Cut(pair, "=")
			add(name, "auth/"+path, refused("users and roles belong to the whole cluster: see miructl "+command+" --help"))
		}
	}
	return all
}

func unary[Request, Response any](handle func(context.Context, *Request) (*Response, error)) handler {
	return handler{unary: func(ctx context.Context, receive func(any) error) (any, error) {
		request := new(Request)
		if err := receive(request); err != nil {
			return nil, err
		}
		return handle(ctx, request)
	}}
}

func read[Request, Response any](handle func(context.Context, *Request) (*Response, error)) handler {
	h := unary(handle)
	h.readsOnly = true
	return h
}

func streamOut[Request any](handle func(*Request, grpc.ServerStream) error) handler {
	return handler{stream: func(stream grpc.ServerStream) error {
		request := new(Request)
		if err := stream.RecvMsg(request); err != nil {
			return err
		}
		return handle(request, stream)
	}}
}

func streamBoth(handle func(grpc.ServerStream) error) handler {
	return handler{stream: handle, manyRequests: true}
}

func refused(remedy string) handler {
	return handler{unary: func(context.Context, func(any) error) (any, error) { return nil, unserved(remedy) }}
}

func unserved(remedy string) error {
	return status.Error(codes.Unimplemented, "miruvor: this call is not served, because "+remedy)
}
