package rpc

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/proto/diagpb"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// pageTimeout bounds the wait for a diagnostic page, such as a profile, from another process.
const pageTimeout = 2 * diagpb.MaxProfileSeconds * time.Second

// PageReader returns a diagnostic page of this router. It checks no permission.
type PageReader func(context.Context, *diagpb.GetPageRequest) (*diagpb.GetPageResponse, error)

// diagnostics fetches diagnostic pages, such as profiles, from any process of the cluster. Administrators use it
// through "miructl cluster report". A fetch uses the router's certificate, and never the client's credentials.
//
// The service runs on routers for two reasons:
//   - Firewalls let routers reach all processes.
//   - It works while the placement drivers are down, because routers cache the lists of processes and users.
type diagnostics struct {
	diagpb.UnimplementedDiagnosticsServer

	config  *Config
	own     PageReader
	creds   credentials.TransportCredentials
	fetches *semaphore.Weighted
}

// RegisterDiagnostics adds the gRPC service through which administrators fetch profiles and other diagnostic pages.
// It must be called before Serve.
func (f *Server) RegisterDiagnostics(own PageReader, creds credentials.TransportCredentials) {
	diagpb.RegisterDiagnosticsServer(f.services, &diagnostics{config: &f.kv.config, own: own, creds: creds, fetches: semaphore.NewWeighted(maxAdminCalls)})
}

func (d *diagnostics) ListKnownStores(ctx context.Context, _ *diagpb.ListKnownStoresRequest) (*diagpb.ListKnownStoresResponse, error) {
	if !isNode(ctx) {
		if refusal := guard.From(ctx).AuthorizeMonitor("list_known_stores"); refusal != nil {
			return nil, kvpb.Error(refusal)
		}
	}
	resp := &diagpb.ListKnownStoresResponse{Addrs: map[uint64]string{}}
	if t := d.config.Calls.Routes.Table(); t != nil {
		for id, addr := range t.Addrs() {
			resp.Addrs[uint64(id)] = addr
		}
	}
	return resp, nil
}

func (d *diagnostics) GetPage(ctx context.Context, req *diagpb.GetPageRequest) (_ *diagpb.GetPageResponse, err error) {
	if err := d.authorize(ctx, req.Page); err != nil {
		return nil, err
	}
	if req.Page.IsProfile() {
		target := req.Path() + " of " + cmp.Or(req.Process, "this router")
		defer func() { guard.From(ctx).Audit("get_page", &guard.Effect{Target: target, Err: err, Always: true}) }()
	}
	read := d.own
	if req.Process != "" {
		if !d.knows(req.Process) {
			return nil, status.Error(codes.NotFound, "this router knows no process at that address")
		}
		read = d.fetch
	}
	return read(ctx, req)
}

func (d *diagnostics) authorize(ctx context.Context, page diagpb.Page) error {
	if isNode(ctx) {
		return nil
	}
	caller := guard.From(ctx)
	if refusal := caller.AuthorizeAdmin("get_page"); refusal != nil {
		return kvpb.Error(refusal)
	}
	// With authentication off, every client passes the check above. So admit an anonymous caller only if
	// Config.AdminActions is set. If that caller asks for a profile, require a verified certificate too.
	if caller.Standing().Identified || (d.config.AdminActions && (!page.IsProfile() || tlsconfig.PeerFrom(ctx).Verified)) {
		return nil
	}
	const cause = "this page needs the login of an administrator, or a node certificate"
	caller.AuditRefusal("get_page", cause)
	return kvpb.Errorf(kvpb.Reason_REASON_PERMISSION_DENIED, cause)
}

// knows reports whether an address belongs to a process of this cluster. Without this check a client could make
// the router connect anywhere.
func (d *diagnostics) knows(addr string) bool {
	t := d.config.Calls.Routes.Table()
	return t != nil && (slices.Contains(t.PDs, addr) || slices.Contains(slices.Collect(maps.Values(t.Addrs())), addr) ||
		slices.ContainsFunc(t.Routers, func(r *pdpb.RouterReport) bool { return cmp.Or(r.PeerAddr, r.GrpcAddr) == addr }))
}

func (d *diagnostics) fetch(ctx context.Context, req *diagpb.GetPageRequest) (*diagpb.GetPageResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, pageTimeout)
	defer cancel()
	if err := d.fetches.Acquire(ctx, 1); err != nil {
		return nil, status.FromContextError(err).Err()
	}
	defer d.fetches.Release(1)
	conn, err := dial.GRPC("passthrough:///"+req.Process, grpc.WithTransportCredentials(d.creds))
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	return diagpb.NewDiagnosticsClient(conn).GetPage(ctx, &diagpb.GetPageRequest{Page: req.Page, Seconds: req.Seconds})
}
