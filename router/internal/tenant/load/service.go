package load

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/loadpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/router/internal/tenant/keycount"
	"github.com/miruvor/miruvor/router/routing/routes"
)

// By default, a load report has up to defaultRows rows, and a caller may ask for up to maxRows. defaultClients and
// maxClients limit a list of clients in the same way. A list with maxClients rows takes about 2 MiB.
const (
	defaultRows    = 10
	maxRows        = 256
	defaultClients = 100
	maxClients     = 5000
	// maxNameBytes is the length to which the list of clients truncates the names of clients and of their libraries.
	maxNameBytes = 128
)

// Config connects a Service to its router. Only OpenKill may be left unset.
type Config struct {
	Recorder    *Recorder
	Connections *Connections
	Guard       *guard.Guard
	KeyCounts   *keycount.Counter
	// Routes tells the Service which store leads each shard, and which other routers exist.
	Routes *routes.Cache
	// Dial returns a connection to a router, without blocking.
	Dial func(addr string) (*grpc.ClientConn, error)
	Now  func() time.Time
	// OpenKill lets any client close other clients' connections to this router while authentication is off.
	OpenKill bool
}

// Service reports the routers' traffic, lists their clients, and disconnects clients. It is safe for concurrent use.
// It implements the gRPC service loadpb.LoadServer, and the handlers of other protocols call it directly. The context
// of each call must carry a guard.Caller.
type Service struct {
	loadpb.UnimplementedLoadServer
	config   Config
	instance string
	// addr is the address at which other routers reach this router. It is nil until SetAddr has been called.
	addr atomic.Pointer[string]
	// These semaphores limit how many client calls are being forwarded to other routers at once. Administrators have
	// their own semaphore, so that other users cannot keep them from finding and disconnecting a client.
	adminCalls, userCalls chan struct{}
}

// NewService returns a Service. It refuses calls until SetAddr.
func NewService(c Config) *Service {
	return &Service{config: c, instance: rand.Text(), adminCalls: make(chan struct{}, maxCalls), userCalls: make(chan struct{}, maxCalls)}
}

// SetAddr sets the address at which other routers reach this router. It must be the address that the placement driver
// lists.
func (s *Service) SetAddr(addr string) { s.addr.Store(&addr) }

func (s *Service) responder() *loadpb.Responder {
	return &loadpb.Responder{Addr: *s.addr.Load(), Instance: s.instance}
}

// GetLoad reports the traffic that the caller may see.
func (s *Service) GetLoad(ctx context.Context, r *loadpb.GetLoadRequest) (*loadpb.GetLoadResponse, error) {
	const action = "get_load"
	caller := s.callerOf(ctx)
	viewer, refusal := caller.View(action)
	// This call counts against rate quotas, unless the caller has permission to monitor the cluster. Monitoring must
	// work even when the cluster is over its quota.
	if refusal == nil && !viewer.SeesCluster() {
		refusal = caller.Charge(func() (string, int, int) { return action, 1, 0 })
	}
	if refusal != nil {
		return nil, kvpb.Error(refusal)
	}
	if r.Limit > maxRows {
		return nil, invalid("the limit is %d: give at most %d", r.Limit, maxRows)
	}
	plan, err := s.plan(ctx, caller, viewer.SeesAllUsers(), r.Local, "")
	if err != nil {
		return nil, err
	}
	defer plan.release()
	// Ask each router for the maximum number of rows. A key may be in the cluster's top ten without being in the top
	// ten of any one router.
	forward := &loadpb.GetLoadRequest{Limit: maxRows, Local: true}
	others, coverage := askPeers(ctx, plan, loadpb.LoadClient.GetLoad, forward)
	all := mergeLoad(append([]*loadpb.GetLoadResponse{s.report(viewer)}, others...), int(cmp.Or(r.Limit, defaultRows)))
	all.Coverage = coverage
	return all, nil
}

// ListClients lists the connections that match a filter.
func (s *Service) ListClients(ctx context.Context, r *loadpb.ListClientsRequest) (*loadpb.ListClientsResponse, error) {
	caller := s.callerOf(ctx)
	if refusal := caller.AuthorizeAdmin("list_clients"); refusal != nil {
		return nil, kvpb.Error(refusal)
	}
	f, err := parseFilter(r.Filter)
	if err != nil {
		return nil, err
	}
	if r.Limit > maxClients {
		return nil, invalid("the limit is %d: give at most %d, and a filter to see others", r.Limit, maxClients)
	}
	plan, err := s.plan(ctx, caller, true, r.Local, f.GetRouter())
	if err != nil {
		return nil, err
	}
	defer plan.release()
	own := &loadpb.ListClientsResponse{}
	s.eachClient(ctx, plan, f, func(c *conn, d *loadpb.Client) {
		c.measure(d)
		own.Clients = append(own.Clients, shorten(d))
		own.Total++
	})
	forward := &loadpb.ListClientsRequest{Filter: r.Filter, Limit: r.Limit, Local: true}
	others, coverage := askPeers(ctx, plan, loadpb.LoadClient.ListClients, forward)
	all := mergeClients(append([]*loadpb.ListClientsResponse{own}, others...), int(cmp.Or(r.Limit, defaultClients)))
	all.Coverage = coverage
	return all, nil
}

// KillClients closes the connections that match a filter.
func (s *Service) KillClients(ctx context.Context, r *loadpb.KillClientsRequest) (*loadpb.KillClientsResponse, error) {
	const action = "kill_clients"
	caller := s.callerOf(ctx)
	if refusal := caller.AuthorizeKill(action, s.config.OpenKill); refusal != nil {
		return nil, kvpb.Error(refusal)
	}
	f, err := parseFilter(r.Filter)
	if err != nil {
		return nil, err
	}
	if proto.Size(r.Filter) == 0 {
		return nil, invalid("the filter is empty, which would close every connection: name a user, an address, a name, a key, a protocol or a router")
	}
	plan, err := s.plan(ctx, caller, true, r.Local, f.GetRouter())
	if err != nil {
		return nil, err
	}
	defer plan.release()
	all := &loadpb.KillClientsResponse{}
	s.eachClient(ctx, plan, f, func(c *conn, _ *loadpb.Client) {
		c.kill()
		all.Killed++
	})
	forward := &loadpb.KillClientsRequest{Filter: r.Filter, Local: true}
	others, coverage := askPeers(ctx, plan, loadpb.LoadClient.KillClients, forward)
	all.Coverage = coverage
	for _, other := range others {
		all.Killed += other.Killed
	}
	caller.Audit(action, &guard.Effect{Target: fmt.Sprintf("%s: %s", f.describe(), plural.Of(all.Killed, "connection")), Always: true})
	return all, nil
}

// eachClient visits this router's connections that match the filter, except the connection on which the call itself
// arrived.
func (s *Service) eachClient(ctx context.Context, p *plan, f filter, visit func(*conn, *loadpb.Client)) {
	if !p.includesSelf {
		return
	}
	own, seen := connOfCall(ctx), s.config.Recorder.recent(s.config.Now(), true)
	traffic := byConnection(seen.visits, f.key)
	for _, c := range s.config.Connections.list() {
		recently, isSampled := traffic[c.link]
		if c == own || (f.key != 0 && !isSampled) {
			continue
		}
		if d := c.describe(p.self.Addr); f.matches(d) {
			d.Traffic = seen.traffic(recently)
			visit(c, d)
		}
	}
}
