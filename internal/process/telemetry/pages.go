package telemetry

import (
	"context"
	"io"
	"net/http"

	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/proto/diagpb"
)

// maxPageReads bounds the concurrent reads of each diagnostic page. Each page has its own bound, because the metrics
// page of a deadlocked process may hang, and the page with the goroutine stacks must then still be readable.
const maxPageReads = 2

// Pages lets other processes of the cluster read a Server's HTTP pages, such as /metrics, over gRPC.
type Pages struct {
	diagpb.UnimplementedDiagnosticsServer

	handler     http.Handler
	tls         tlsconfig.Files
	metricsAddr string
	reads       map[diagpb.Page]*semaphore.Weighted
}

func newPages(o Options, metricsAddr string) *Pages {
	// Pages offers the diagnostic HTTP pages over gRPC. Over HTTP, pprof profiles are normally served only on
	// loopback. Lift that restriction here, because Pages authorizes its callers.
	o.Reach.RemoteProfiles = true
	p := &Pages{handler: newMux(o), tls: o.TLS, metricsAddr: metricsAddr, reads: map[diagpb.Page]*semaphore.Weighted{}}
	for page := range diagpb.Page_name {
		p.reads[diagpb.Page(page)] = semaphore.NewWeighted(maxPageReads)
	}
	return p
}

// GetPage returns a diagnostic page to another process of the cluster. Without TLS, callers cannot be identified. Any
// caller may then read the pages that are public on the metrics port, but no profiles.
func (p *Pages) GetPage(ctx context.Context, req *diagpb.GetPageRequest) (*diagpb.GetPageResponse, error) {
	switch peer := tlsconfig.PeerFrom(ctx); {
	case !p.tls.AdmitsAsNode(peer), req.Page.IsProfile() && !peer.Verified:
		return nil, status.Error(codes.PermissionDenied, "this page needs TLS and a node certificate")
	case req.Process != "":
		return nil, status.Error(codes.InvalidArgument, "this process serves only its own pages: ask a router")
	}
	return p.Read(ctx, req)
}

// Read returns a diagnostic page. It does not check permissions, so the caller must have done that.
func (p *Pages) Read(ctx context.Context, req *diagpb.GetPageRequest) (*diagpb.GetPageResponse, error) {
	get, err := http.NewRequestWithContext(ctx, http.MethodGet, req.Path(), nil)
	if err != nil || req.Path() == "" {
		return nil, status.Errorf(codes.InvalidArgument, "name a known page, and 1 to %d seconds for a CPU profile", diagpb.MaxProfileSeconds)
	}
	if !p.reads[req.Page].TryAcquire(1) {
		return nil, status.Error(codes.ResourceExhausted, "earlier reads of this page have not ended: try again")
	}
	defer p.reads[req.Page].Release(1)
	page := &pageWriter{header: http.Header{}, code: http.StatusOK}
	p.handler.ServeHTTP(page, get)
	switch {
	case page.tooLarge:
		return nil, status.Error(codes.OutOfRange, "the page is too large: read it from the metrics port")
	case page.code != http.StatusOK && req.Page != diagpb.Page_PAGE_READINESS:
		return nil, status.Errorf(codes.FailedPrecondition, "%.200s", page.content)
	}
	return &diagpb.GetPageResponse{Content: page.content, MetricsAddr: p.metricsAddr}, nil
}

// pageWriter is an http.ResponseWriter that keeps a response of bounded size.
type pageWriter struct {
	header   http.Header
	code     int
	content  []byte
	tooLarge bool
}

func (w *pageWriter) Header() http.Header { return w.header }

func (w *pageWriter) WriteHeader(code int) { w.code = code }

func (w *pageWriter) Write(b []byte) (int, error) {
	if len(w.content)+len(b) > diagpb.MaxPageBytes {
		w.tooLarge = true
		return 0, io.ErrShortWrite
	}
	w.content = append(w.content, b...)
	return len(b), nil
}
