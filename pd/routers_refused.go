package pd

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"regexp"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/pd/client"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/phrase"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// callingRouter is what the driver knows about the router at the other end of a stream. The stream of routes and the
// stream of reports judge it by the same rules (L17).
type callingRouter struct {
	id          cluster.RouterCaller
	checksUsers bool        // it asks for the access policy
	newest      level.Level // the newest that the router supports
}

func (s *Server) watchingRouter(ctx context.Context, req *pdpb.WatchRoutesRequest) callingRouter {
	return callingRouter{id: s.routerCaller(ctx), checksUsers: req.WithAccess, newest: level.Of(req.NewestLevel)}
}

func (s *Server) reportingRouter(ctx context.Context, report *pdpb.RouterReport) callingRouter {
	return callingRouter{id: s.routerCaller(ctx), checksUsers: true, newest: level.Of(report.NewestLevel)}
}

// routerCaller names a router that sends no name, as the oldest releases do, by its host.
func (s *Server) routerCaller(ctx context.Context) cluster.RouterCaller {
	host, _, _ := net.SplitHostPort(s.originOf(ctx).Remote) // after an error, the address alone identifies the router
	addr := strings.TrimPrefix(s.memberOf(ctx).Member, "router at ")
	return cluster.RouterCaller{Addr: phrase.Printable(cmp.Or(addr, host)), Host: phrase.Printable(host)}
}

// plainAddr matches the addresses that are safe in a command which an administrator copies into a shell.
var plainAddr = regexp.MustCompile(`^[[:alnum:]\[:][\w.:\]-]{0,260}$`)

// noteUnverifiedRouter reports to cluster health a caller that is rejected as untrusted, if it claims to be a router.
// Any client can make that claim (L19).
func (s *Server) noteUnverifiedRouter(ctx context.Context, method, remedy string) {
	t := s.leading()
	addr, isRouter := strings.CutPrefix(client.CallerOf(ctx).Member, "router at ")
	if t == nil || !isRouter || (method != pdpb.PD_WatchRoutes_FullMethodName && method != pdpb.PD_AttachRouter_FullMethodName) {
		return
	}
	id := s.routerCaller(ctx)
	id.Addr = id.Host
	if plainAddr.MatchString(addr) {
		id.Addr = addr
	}
	callingRouter{id: id}.noteRefusal(t, cluster.RouterRefusal{Lacks: "routes", Cause: "has no node certificate", Remedy: remedy, Unverified: true})
}

// admit refuses a router that is too old for the cluster, or would serve it without authentication. It reports the
// refusal to cluster health.
func (r callingRouter) admit(t *term, policy *access.Policy) error {
	why := cluster.RouterRefusal{Lacks: "routes", Remedy: fmt.Sprintf("install a release whose --version shows feature level %d or higher", level.Oldest)}
	switch {
	case r.newest < level.Oldest:
		why.Cause = "is too old for this cluster"
	case policy.Enabled() && !r.checksUsers:
		why.Cause = "does not check the users of this cluster"
	default:
		return nil
	}
	r.noteRefusal(t, why)
	return status.Errorf(codes.FailedPrecondition, "this router %s: %s", why.Cause, why.Remedy)
}

// noteUntrusted reports to cluster health that the router gets the policy without its users.
func (r callingRouter) noteUntrusted(t *term, policy *access.Policy) {
	r.noteRefusal(t, cluster.RouterRefusal{
		Lacks: "users", Cause: "has no node certificate, and calls from another host", Harmless: !policy.Enabled(),
		Remedy: "give it a node certificate, or start the placement drivers with --insecure",
	})
}

func (r callingRouter) noteRefusal(t *term, why cluster.RouterRefusal) {
	var isNew bool
	t.withView(func(v *cluster.View) { isNew = v.NoteRefusedRouter(r.id, why, time.Now()) })
	if isNew {
		t.log.Warn("a router gets no "+why.Lacks+"; see miructl cluster health", "addr", r.id.Addr, "host", r.id.Host, "cause", "it "+why.Cause)
	}
}
