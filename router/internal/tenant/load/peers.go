package load

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/loadpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

const (
	// peerTimeout is how long this router waits for other routers to answer a forwarded call. It is generous, because
	// each router must authenticate the client again, and checking a password is slow.
	peerTimeout = 3 * time.Second
	// maxCalls bounds how many client calls this router forwards to other routers at once. The calls of
	// administrators are counted separately from those of all other users.
	maxCalls = 4
	// maxDials bounds how many other routers are contacted in parallel for one client call.
	maxDials = 64
	// forwardedUserKey is the gRPC metadata key that marks a call as forwarded by another router. If the client has
	// authenticated only by a TLS certificate, the value is that certificate's user name.
	forwardedUserKey = "miruvor-forwarded-user-bin"
	// A router that forwards a call puts its own ID into the gRPC metadata, under forwardedByKey. That lets a router
	// detect a call that it has forwarded to itself.
	forwardedByKey = "miruvor-forwarded-by"
)

const sharedAddress = "another router answers at this address: give each its own --advertise-peer-addr"

// callerOf returns the client that has made a call, even if another router has forwarded the call.
//
// A router cannot forward a client's TLS certificate, so it sends the certificate's user name. The name is trusted
// only if the sender's own certificate marks it as a cluster node. This adds no risk, because nodes already have
// every permission at the placement driver. The client never inherits the sender's permissions.
func (s *Service) callerOf(ctx context.Context) *guard.Caller {
	direct := guard.From(ctx)
	users := metadata.ValueFromIncomingContext(ctx, forwardedUserKey)
	if len(users) == 0 {
		return direct
	}
	MarkRouter(ctx)
	return direct.OnBehalfOf(users[0], tlsconfig.PeerFrom(ctx).Node)
}

// Some calls, such as listing the cluster's clients, need answers from several routers. A plan lists the routers for
// one such call, and holds what is needed to contact them.
type plan struct {
	cluster      ident.ClusterID
	self         *loadpb.Responder
	includesSelf bool
	peers        []string
	caller       *guard.Caller
	dial         func(addr string) (*grpc.ClientConn, error)
	release      func()
}

// plan chooses the routers to ask for a call. By default it chooses all routers. "local" restricts the choice to this
// router. "only", if set, restricts it to the router with that address. The caller must call the result's release
// function.
func (s *Service) plan(ctx context.Context, caller *guard.Caller, isAdmin, local bool, only string) (*plan, error) {
	table := s.config.Routes.Table()
	if table == nil || s.addr.Load() == nil {
		return nil, kvpb.Errorf(kvpb.Reason_REASON_NOT_READY, "this router has no routes yet: is a placement driver running?")
	}
	// Refuse a call that this router has forwarded to itself, which can happen if two routers advertise the same
	// address. Serving it would be dangerous for KillClients. That call avoids closing its caller's connection, but
	// would not recognize the original caller here.
	if slices.Contains(metadata.ValueFromIncomingContext(ctx, forwardedByKey), s.instance) {
		return nil, invalid(sharedAddress)
	}
	p := &plan{cluster: table.Cluster, self: s.responder(), caller: caller, dial: s.config.Dial, release: func() {}}
	p.includesSelf = only == "" || only == p.self.Addr
	if !local {
		for _, r := range table.Routers {
			p.peers = append(p.peers, cmp.Or(r.PeerAddr, r.GrpcAddr))
		}
	}
	// Remove this router's address from the list of peers, but only once. A second occurrence belongs to a
	// misconfigured router with the same address. The call to that router will fail, and so reveal the problem.
	if i := slices.Index(p.peers, p.self.Addr); i >= 0 {
		p.peers = slices.Delete(p.peers, i, i+1)
	}
	known := append([]string{p.self.Addr}, p.peers...)
	if only != "" && !slices.Contains(known, only) {
		return nil, invalid("there is no router %.64q: choose one of %s", only, strings.Join(known, ", "))
	}
	p.peers = slices.DeleteFunc(p.peers, func(addr string) bool { return only != "" && addr != only })
	slices.Sort(p.peers)
	if len(p.peers) == 0 {
		return p, nil
	}
	calls := s.userCalls
	if isAdmin {
		calls = s.adminCalls
	}
	select {
	case calls <- struct{}{}:
		p.release = func() { <-calls }
		return p, nil
	case <-ctx.Done():
	case <-time.After(peerTimeout):
	}
	return nil, kvpb.Errorf(kvpb.Reason_REASON_BUSY, "too many calls wait for the other routers: try again")
}

type response interface{ GetCoverage() *loadpb.Coverage }

// askPeers sends a request to the other routers in p, and returns their responses. The second result says which
// routers have answered. It opens new connections each time, because these calls are too rare to justify keeping
// connections open.
func askPeers[Req any, Resp response](ctx context.Context, p *plan,
	method func(loadpb.LoadClient, context.Context, Req, ...grpc.CallOption) (Resp, error), request Req,
) ([]Resp, *loadpb.Coverage) {
	ctx, cancel := context.WithTimeout(ctx, timeForPeers(ctx))
	defer cancel()
	asCaller := metadata.NewOutgoingContext(ctx, p.callerMetadata())
	responses, errs := make([]Resp, len(p.peers)), make([]error, len(p.peers))
	var calls errgroup.Group
	calls.SetLimit(maxDials)
	for i, addr := range p.peers {
		calls.Go(func() error {
			conn, err := p.connect(ctx, addr)
			if err == nil {
				defer conn.Close()
				responses[i], err = method(loadpb.NewLoadClient(conn), asCaller, request)
			}
			errs[i] = err
			return nil
		})
	}
	_ = calls.Wait() // the errors are in errs

	coverage := &loadpb.Coverage{}
	if p.includesSelf {
		coverage.Answered = append(coverage.Answered, p.self)
	}
	var usable []Resp
	for i, addr := range p.peers {
		if addToCoverage(coverage, addr, responses[i].GetCoverage(), errs[i]) {
			usable = append(usable, responses[i])
		}
	}
	return usable, coverage
}

// timeForPeers returns how long to wait for other routers. The wait ends before the client's deadline, which leaves
// time to tell the client which router has not answered.
func timeForPeers(ctx context.Context) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		return min(peerTimeout, time.Until(deadline)*3/4)
	}
	return peerTimeout
}

// connect connects to a router, and checks that it belongs to this cluster before any credentials are sent.
//
// The address comes from the placement driver, and may lead to the wrong process. For example, a router on another
// machine may have advertised a loopback address, or the address may be outdated and reused. The check catches such
// accidents. Only TLS keeps out an impostor.
func (p *plan) connect(ctx context.Context, addr string) (*grpc.ClientConn, error) {
	conn, err := p.dial(addr)
	if err != nil {
		return nil, err
	}
	found, err := pdpb.NewDiscoveryClient(conn).Discover(ctx, &pdpb.DiscoverRequest{})
	if err == nil && p.cluster.Conflicts(ident.ClusterID(found.Cluster)) {
		err = invalid("a router of another cluster answers at this address: check its --advertise-peer-addr")
	}
	if err != nil {
		_ = conn.Close() // the connection is idle, so an error does not matter
		return nil, err
	}
	return conn, nil
}

// callerMetadata returns the gRPC metadata that passes the client's credentials on to another router.
func (p *plan) callerMetadata() metadata.MD {
	header, user := p.caller.Credentials()
	md := metadata.Pairs(forwardedUserKey, user, forwardedByKey, p.self.Instance)
	if header != "" {
		md.Set("authorization", header)
	}
	return md
}

// addToCoverage lists the router at addr as having answered, or as missing with a reason. It reports whether that
// router's response should be used.
func addToCoverage(all *loadpb.Coverage, addr string, got *loadpb.Coverage, err error) bool {
	answeredBefore := func(r *loadpb.Responder) bool { return r.Instance == got.Answered[0].Instance }
	var why string
	switch {
	case err != nil:
		why = explain(err)
	case len(got.GetAnswered()) != 1:
		why = "its response does not name it: check that this is the address of a router"
	case slices.ContainsFunc(all.Answered, answeredBefore):
		why = sharedAddress
	default:
		all.Answered = append(all.Answered, got.Answered[0])
		return true
	}
	all.Missing = append(all.Missing, &loadpb.MissingRouter{Addr: addr, Why: strings.ToValidUTF8(why, "?")})
	return false
}

func explain(err error) string {
	s := status.Convert(err)
	switch s.Code() {
	case codes.DeadlineExceeded:
		return "it did not answer in time: check its load, and that routers reach each other"
	case codes.Unauthenticated:
		return "it did not accept the credentials: check miructl cluster health; a client certificate is passed on only by a router with a node certificate"
	}
	if d := kvpb.DetailOf(err); d != nil {
		return d.Message
	}
	return fmt.Sprintf("%s: check that it runs, and its --advertise-peer-addr", dial.Explain(s.Message()))
}
