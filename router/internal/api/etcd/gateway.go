package etcd

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// gateway serves the methods as JSON, in the form that etcd's gateway has, and the pages for probes.
//
// It calls the handlers itself. etcd's generated gateway reaches streams only through a second connection, which loses
// the caller, and it bounds no memory.
type gateway struct {
	*Server

	meter   *meter
	methods map[string]method // by path
	origin  *http.CrossOriginProtection
	bodies  *budget.Budget
}

func (s *Server) newGateway(methods []method, meter *meter) *gateway {
	g := &gateway{
		Server: s, meter: meter, methods: map[string]method{}, origin: http.NewCrossOriginProtection(),
		bodies: &budget.Budget{Max: s.config.MaxReceivingBytes},
	}
	g.bodies.Join(s.config.Memory.EtcdJSON)
	for _, m := range methods {
		for _, path := range m.paths {
			// Patroni begins with the second prefix, and etcd3gw has the third as its default.
			g.methods["/v3/"+path], g.methods["/v3beta/"+path], g.methods["/v3alpha/"+path] = m, m, m
		}
	}
	return g
}

// ServeHTTP answers a request that has the context from accept.
func (g *gateway) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	setHeaders(w)
	ctx := r.Context()
	m, found := g.methods[r.URL.Path]
	switch {
	case r.Method == http.MethodOptions: // HAProxy's default check. Without headers of CORS, the answer allows a browser nothing.
		if err := g.config.Ready(); err != nil {
			writeProbe(w, err)
		}
	case found && r.Method == http.MethodPost:
		g.serve(ctx, w, r, m)
	case found:
		refuseMethod(w, http.MethodPost)
	default:
		g.servePage(ctx, w, r)
	}
}

func (*gateway) refuse(w http.ResponseWriter, _ *http.Request, err error) {
	setHeaders(w)
	writeError(w, err)
}

func setHeaders(w http.ResponseWriter) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("Cache-Control", "no-store")
}

// accept refuses what another site's page has sent, and returns the context that a gRPC call would have.
func (g *gateway) accept(r *http.Request) (context.Context, error) {
	switch d := g.config.CheckHost(r.Host); {
	case d == nil:
	case d.Reason == kvpb.Reason_REASON_NOT_READY:
		return nil, status.Error(codes.Unavailable, "miruvor: "+d.Message)
	default:
		return nil, status.Error(codes.PermissionDenied, "miruvor: "+d.Message)
	}
	if err := g.origin.Check(r); err != nil {
		return nil, status.Errorf(codes.PermissionDenied, "miruvor: a page of another origin may not call this port: %v", err)
	}
	headers := metadata.Pairs(authorityKey, r.Host)
	for name, values := range r.Header {
		if key, isMetadata := strings.CutPrefix(name, "Grpc-Metadata-"); isMetadata || name == "Authorization" {
			headers.Append(key, values...)
		}
	}
	from, _ := peer.FromContext(r.Context())
	return g.identify(metadata.NewIncomingContext(r.Context(), headers), from, headers)
}

func (g *gateway) serve(ctx context.Context, w http.ResponseWriter, r *http.Request, m method) {
	p := g.newPace(ctx)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	began := time.Now()
	x := &exchange{gateway: g, ctx: ctx, end: cancel, pace: p, w: w, control: http.NewResponseController(w)}
	defer x.close()
	limit, err := g.bodyLimit(ctx, m)
	if err == nil {
		err = x.readBody(r, limit)
	}
	if err != nil {
		x.discardBody(r)
	}
	if m.stream != nil {
		if err == nil {
			err = m.stream(x)
		}
		x.finishStream(g.meter.countStream(m, x.outcome(err)))
		return
	}
	var response any
	if err == nil {
		response, err = m.unary(ctx, x.receiveOnly)
	}
	if err == nil {
		err = x.respond(response, m.readsOnly)
	}
	if g.meter.count(m, began, err) != nil {
		x.extendDeadline()
		writeError(w, err)
	}
}

// bodyLimit refuses a call that needs a login, unless the client has valid credentials.
func (g *gateway) bodyLimit(ctx context.Context, m method) (int, error) {
	if m.name == "Authenticate" || m.name == "AuthStatus" || m.name == "MemberList" {
		return maxLoginBytes, nil
	}
	return 2 * (g.config.MaxRequestBytes + messageSlackBytes), g.refuseUnknown(ctx, m)
}

func (g *gateway) servePage(ctx context.Context, w http.ResponseWriter, r *http.Request) {
	var serve func()
	switch r.URL.Path {
	case "/version":
		serve = func() {
			writeJSON(w, http.StatusOK, map[string]string{"etcdserver": version, "etcdcluster": version, "storage": version})
		}
	case "/health":
		serve = func() {
			if err := g.checkHealth(ctx, r.URL.Query().Get("serializable") == "true"); err != nil {
				writeJSON(w, http.StatusServiceUnavailable, healthBody{"false", statusOf(err).Message()})
				return
			}
			writeJSON(w, http.StatusOK, healthBody{Health: "true"})
		}
	case "/livez":
		serve = func() { writeProbe(w, nil) }
	case "/readyz":
		serve = func() { writeProbe(w, g.checkHealth(ctx, false)) }
	default:
		writeError(w, status.Errorf(codes.NotFound, "miruvor: nothing is served at %.256q: this port has etcd's v3 API, such as POST /v3/kv/range", r.URL.Path))
		return
	}
	if r.Method != http.MethodGet && r.Method != http.MethodHead {
		refuseMethod(w, http.MethodGet)
		return
	}
	serve()
}

type healthBody struct {
	Health string `json:"health"`
	Reason string `json:"reason"`
}

// checkHealth reads the revision, unless the probe asks only about this router, or comes from a guest.
func (g *gateway) checkHealth(ctx context.Context, local bool) error {
	if err := g.config.Ready(); err != nil || local || g.isGuest(ctx) {
		return err
	}
	_, err := g.probe(ctx, "health")
	return err
}

func writeProbe(w http.ResponseWriter, err error) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	if err != nil {
		http.Error(w, statusOf(err).Message(), http.StatusServiceUnavailable)
		return
	}
	fmt.Fprintln(w, "ok")
}

// errorBody has the message twice. Clients of etcd 3.5 and older, such as Patroni 3.0, read "error".
type errorBody struct {
	Error   string     `json:"error"`
	Code    codes.Code `json:"code"`
	Message string     `json:"message"`
}

func writeError(w http.ResponseWriter, err error) {
	s := statusOf(err)
	writeJSON(w, httpStatus(s.Code()), errorBody{s.Message(), s.Code(), s.Message()})
}

func refuseMethod(w http.ResponseWriter, allowed string) {
	w.Header().Set("Allow", allowed)
	message := "miruvor: this path needs " + allowed
	writeJSON(w, http.StatusMethodNotAllowed, errorBody{message, codes.Unimplemented, message})
}

func writeJSON(w http.ResponseWriter, code int, body any) {
	w.WriteHeader(code)
	_ = json.NewEncoder(w).Encode(body) // fails only if the client has left
}

// httpStatus is gRPC's standard mapping.
func httpStatus(code codes.Code) int {
	switch code {
	case codes.InvalidArgument, codes.FailedPrecondition, codes.OutOfRange:
		return http.StatusBadRequest
	case codes.Unauthenticated:
		return http.StatusUnauthorized
	case codes.PermissionDenied:
		return http.StatusForbidden
	case codes.NotFound:
		return http.StatusNotFound
	case codes.AlreadyExists, codes.Aborted:
		return http.StatusConflict
	case codes.ResourceExhausted:
		return http.StatusTooManyRequests
	case codes.Canceled:
		return 499
	case codes.Unimplemented:
		return http.StatusNotImplemented
	case codes.Unavailable:
		return http.StatusServiceUnavailable
	case codes.DeadlineExceeded:
		return http.StatusGatewayTimeout
	default:
		return http.StatusInternalServerError
	}
}
