package etcd

import (
	"context"
	"hash/fnv"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/api/calls"
	"github.com/miruvor/miruvor/router/internal/request/dispatch"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// Server holds what the services of one router share. It is safe for concurrent use.
type Server struct {
	config  Config
	self    member // set before the first call
	lasting lastingCalls
	spaces  *spaces
	watches *watchHub
	conns   sync.Map // of *clientConn, by remote address

	snapshots *snapshotSlots
	tenants   *tenantMeters
}

// New returns a server without a port.
func New(c Config) *Server {
	c = c.withDefaults()
	s := &Server{config: c, self: memberAt(c.Addr), snapshots: newSnapshotSlots()}
	s.spaces = newSpaces(&s.config)
	s.watches = newWatchHub(c)
	s.tenants = newTenantMeters(s)
	return s
}

// call describes a client's call to [Server.admit].
type call struct {
	// name is the method in the audit log and in refusals, such as "range" or "lease_grant".
	name string
	// keys and bytes are charged to the caller's rate quotas. Bytes is the size of the encoded request, and is refused
	// above Config.MaxRequestBytes.
	keys, bytes int
	// partBytes is the memory of a Txn's parts. It is acquired together with the bytes, because Txns that held one while they
	// waited for the other could block each other.
	partBytes int
	// lasting marks a stream, or a call that waits for other clients. It gets no default deadline, and its context is
	// canceled when the router stops or the caller loses its etcd. context.Cause then gives the error for the client.
	lasting bool
	// request decides which permissions the call needs (rights.go). Without one, any user of the etcd may make it.
	request any
	// recheck, if set, is called for a lasting call whenever its caller's permissions may have changed. It must not block.
	recheck func()
	// ofStream marks a request within a stream.
	ofStream bool
	// isRenewal marks the renewal of a lease, and the stream of those. Neither waits for the tenant's other calls.
	isRenewal bool

	// admit sets these fields.
	ranges []guard.Range
	shares *shares
}

func (c call) cost() calls.Cost {
	share := &c.shares.held
	if c.isRenewal {
		share = &c.shares.renewing
	}
	return calls.Cost{Requests: c.keys, Bytes: c.bytes, IsRenewal: c.isRenewal, Share: share, PartBytes: c.partBytes}
}

func (c call) rangesNeeded() []guard.Range { return c.ranges }

// admit is the first step of every handler. It returns the context for the call's work, and the caller's etcd. The
// handler must call done when it ends. An error is already etcd's.
func (s *Server) admit(ctx context.Context, c call) (_ context.Context, _ *space, done func(), _ error) {
	if c.bytes > s.config.MaxRequestBytes {
		return nil, nil, nil, rpctypes.ErrGRPCRequestTooLarge
	}
	namespace, err := s.enter(ctx, c.name)
	if err != nil {
		return nil, nil, nil, err
	}
	needs := needsOf(guard.From(ctx), c.request)
	sp := s.spaces.get(namespace.Name, namespace.ID)
	c.ranges, c.shares = needs.ranges, &sp.shares
	if c.partBytes > 0 && c.cost().HeldBytes() > s.config.Calls.Held.LargestShare() {
		return nil, nil, nil, rpctypes.ErrGRPCRequestTooLarge
	}
	row := calls.Row[call]{Action: c.name, Ranges: call.rangesNeeded, Cost: call.cost}
	admitted, d := row.Admit(ctx, s.config.Calls, c)
	if d.GetReason() == kvpb.Reason_REASON_BUSY {
		admitted, d = s.admitInTurn(ctx, row, c, d)
	}
	if d != nil {
		return nil, nil, nil, toEtcd(kvpb.Error(d))
	}
	switch {
	case c.isRenewal:
		ctx = dispatch.ForRenewal(ctx)
	case !c.ofStream: // Watches share their reads, so those must not wait for one caller's quota.
		admitted.Caller.PaceFetches()
	}
	end := func() {}
	if c.lasting {
		ctx, end = s.last(ctx, c, namespace)
	} else if _, bounded := ctx.Deadline(); !bounded {
		ctx, end = withDefaultTimeout(ctx, s.config.Calls.DefaultTimeout)
	}
	done = func() { end(); admitted.Done(nil) }
	for _, id := range needs.leases {
		if err := sp.authorizeLease(ctx, c.name, id); err != nil {
			done()
			return nil, nil, nil, err
		}
	}
	return ctx, sp, done, nil
}

// explained keeps the cause and remedy of a refusal for which etcd has no error.
func explained(d *kvpb.ErrorDetail) error {
	return status.Error(status.Code(kvpb.Error(d)), "miruvor: "+d.Message)
}

// member is a router as etcd's clients see it. Routers behind one advertised address are one member.
type member struct {
	id   uint64
	addr string
}

// memberAt derives the ID from the address, so that all routers agree, and a restart changes nothing.
func memberAt(addr string) member {
	h := fnv.New64a()
	h.Write([]byte(addr))
	return member{max(1, h.Sum64()), addr}
}

// header returns the header of a response.
func (s *Server) header(sp *space, revision int64) *pb.ResponseHeader {
	return &pb.ResponseHeader{ClusterId: sp.id.id, MemberId: s.self.id, Revision: revision, RaftTerm: raftTerm}
}
