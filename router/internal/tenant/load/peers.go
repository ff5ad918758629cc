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
	// peerTimeout bounds the wait for all other routers. It leaves them time to hash the caller's password.
	peerTimeout = 3 * time.Second
	// maxCalls bounds the concurrent calls that ask other routers. Administrators share one such limit, and all other
	// users share a second.
	maxCalls = 4
	// maxDials bounds the routers that one call asks at once.
	maxDials = 64
	// forwardedUserKey is a gRPC metadata key that every forwarded call carries. Its value is the user of the
	// client's certificate, if the client has no other credentials.
	forwardedUserKey = "miruvor-forwarded-user-bin"
	// forwardedByKey is the gRPC metadata key for the instance ID of the calling router.
	forwardedByKey = "miruvor-forwarded-by"
)

const sharedAddress = "another router answers at this address: give each its own --advertise-peer-addr"

// callerOf returns the caller of a call. If another router has forwarded the call, the caller is that router's
// client.
//
// A client's certificate cannot be forwarded, so the forwarding router names the certificate's user instead. Only a
// router with a node certificate may do that, because such a certificate already has every permission at the
// placement driver. Any other certificate of a router is ignored, so that a client never gains the permissions of a
// user with the router's name.
func (s *Service) callerOf(ctx context.Context) *guard.Caller {
	direct := guard.From(ctx)
	users := metadata.ValueFromIncomingContext(ctx, forwardedUserKey)
	if len(users) == 0 {
		return direct
	}
	MarkRouter(ctx)
	return direct.OnBehalfOf(users[0], tlsconfig.PeerFrom(ctx).Node)
}

// plan says which routers a call asks.
type plan struct {
	cluster      ident.ClusterID
	self         *loadpb.Responder
	includesSelf bool
	peers        []string
	caller       *guard.Caller
	dial         func(addr string) (*grpc.ClientConn, error)
	release      func()
}

// plan chooses the routers that a call asks. If the argument local is true, it chooses just this router. If the
// argument only is set, it chooses the router with that address. Otherwise it chooses all routers that the placement
// driver last listed. The caller must release the plan.
func (s *Service) plan(ctx context.Context, caller *guard.Caller, isAdmin, local bool, only string) (*plan, error) {
	table := s.config.Routes.Table()
	if table == nil || s.addr.Load() == nil {
		return nil, kvpb.Errorf(kvpb.Reason_REASON_NOT_READY, "this router has no routes yet: is a placement driver running?")
	}
	// Refuse a call that this router has forwarded to itself through a shared address. Such a call arrives on a new
	// connection, so KillClients would not recognize and spare the client's own connection.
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
	// Remove only one occurrence of this router's address, so that a second router with the same address is reported.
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

// askPeers returns the responses of the other routers. The second result also names each router that did not respond.
// No connection is kept open, because these calls are rare.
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

// timeForPeers returns how long to wait for other routers. That ends before the caller's deadline, so that the
// caller learns which router is late.
func timeForPeers(ctx context.Context) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		return min(peerTimeout, time.Until(deadline)*3/4)
	}
	return peerTimeout
}

// connect connects to a router, and checks that it belongs to this cluster before any credentials are sent.
//
// A listed address may lead to the wrong process: it may be the loopback address of another machine, or may have been
// reused while no placement driver updated the list. The check catches such accidents. Only TLS keeps out an
// impostor.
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
		_ = conn.Close() // no call is open
		return nil, err
	}
	return conn, nil
}

// callerMetadata carries the caller's credentials.
func (p *plan) callerMetadata() metadata.MD {
	header, user := p.caller.Credentials()
	md := metadata.Pairs(forwardedUserKey, user, forwardedByKey, p.self.Instance)
	if header != "" {
		md.Set("authorization", header)
	}
	return md
}

// addToCoverage records the outcome of a call, and reports whether its response counts.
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
	case codes.Unimplemented:
		return "its release does not report load or connections: upgrade it"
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
