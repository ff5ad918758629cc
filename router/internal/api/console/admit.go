package console

import (
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// pageHeader is required in every call of the console's API, to prevent cross-site request forgery. A browser lets
// another site's page set this header only after a CORS preflight, which the router never grants.
const pageHeader = "X-Miruvor-Console"

// sessionScheme is the prefix of an Authorization header that holds the token of a console login.
const sessionScheme = "Session "

const actionsOff = "this router's console changes nothing in the cluster: use miructl, or start the router with --admin-actions"

// admit decides whether a call to the web console's API may proceed. It checks that the call comes from the console's
// own page, authenticates the caller, and checks that the caller has the role that the route needs.
func (c *Console) admit(call *call, needs audience) *kvpb.ErrorDetail {
	if d := checkOrigin(call.r); d != nil {
		return d
	}
	if d := c.identify(call); d != nil || needs == forAll {
		return d
	}
	if d := c.authenticate(call); d != nil {
		return d
	}
	switch needs {
	case forUsers:
		return nil
	case forMonitors:
		return call.caller.AuthorizeMonitor(call.action)
	default:
		if !c.config.Actions {
			return call.deny(actionsOff)
		}
		return call.caller.AuthorizeAdmin(call.action)
	}
}

// checkOrigin refuses every request that does not come from the console's own web page, even a request that only
// reads.
func checkOrigin(r *http.Request) *kvpb.ErrorDetail {
	sameOrigin := true
	if site := r.Header.Get("Sec-Fetch-Site"); site != "" {
		sameOrigin = site == "same-origin"
	} else if origin := r.Header.Get("Origin"); origin != "" { // browsers omit Sec-Fetch-Site over plain HTTP
		from, err := url.Parse(origin)
		sameOrigin = err == nil && from.Host == r.Host
	}
	if !sameOrigin || r.Header.Get(pageHeader) == "" {
		return kvpb.Detail(kvpb.Reason_REASON_PERMISSION_DENIED, "this API serves only the console's own page: open /console/, or use miructl")
	}
	return nil
}

// identify sets call.caller from the Authorization header. If that header holds the token of a login session, the
// credentials stored in the session are used.
func (c *Console) identify(call *call) *kvpb.ErrorDetail {
	call.authorization = call.r.Header.Get("Authorization")
	if token, ok := strings.CutPrefix(call.authorization, sessionScheme); ok {
		if call.authorization, ok = c.sessions.use(token); !ok {
			return kvpb.Detail(kvpb.Reason_REASON_UNAUTHENTICATED, "the session has ended, or belongs to another router: log in again")
		}
		call.session = token
	}
	call.caller = call.host.NewCaller(call.r, call.authorization)
	return nil
}

// authenticate refuses a caller that may not use the console at all.
func (c *Console) authenticate(call *call) *kvpb.ErrorDetail {
	if d := call.caller.Authenticate(call.action, ""); d != nil {
		if d.Reason == kvpb.Reason_REASON_UNAUTHENTICATED {
			c.sessions.end(call.session)
		}
		return d
	}
	call.standing = call.caller.Standing()
	if call.standing.Identified {
		return nil
	}
	if obstacle := c.checkUnidentified(call.r); obstacle != "" {
		return call.deny(obstacle)
	}
	return nil
}

// checkUnidentified checks a request that has proved no identity. It returns the reason to refuse the request, or ""
// if it is allowed.
func (c *Console) checkUnidentified(r *http.Request) string {
	if r.TLS != nil && !tlsconfig.PeerOf(r.TLS).Verified {
		// Refuse a TLS client that has no verified certificate, because the placement driver may require one. The
		// console calls the driver with the router's certificate, so this client could otherwise bypass that
		// requirement.
		return "in a cluster with TLS the console needs a user or a client certificate: add users (miructl auth enable), or give the browser a certificate"
	}
	host := (&url.URL{Host: r.Host}).Hostname()
	if c.config.Hosts.Has(host) || isLocal(r, host) {
		return ""
	}
	return "without a login the console serves only browsers on the router's machine, at localhost: " +
		"add users (miructl auth enable), use an SSH tunnel, or list this host name in the router's --console-hosts"
}

// proxyHeaders are the headers that HTTP proxies add. A request with one of them may come from another machine, even
// if its connection is local.
var proxyHeaders = []string{"Forwarded", "Via", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto", "X-Real-Ip"}

// isLocal reports whether a request comes from this machine, and is addressed to localhost or a loopback address. Any
// other host name could belong to an attacker's site (DNS rebinding).
func isLocal(r *http.Request, host string) bool {
	peer, err := netip.ParseAddrPort(r.RemoteAddr)
	if err != nil || !peer.Addr().IsLoopback() {
		return false
	}
	if slices.ContainsFunc(proxyHeaders, func(name string) bool { return r.Header.Get(name) != "" }) {
		return false
	}
	addr, _ := netip.ParseAddr(host) // a host name gives the zero address, which is not a loopback address
	return addr.IsLoopback() || strings.EqualFold(host, "localhost")
}

// deny records in the audit log that the console has refused the call, and returns a PERMISSION_DENIED error.
func (c *call) deny(cause string) *kvpb.ErrorDetail {
	c.caller.AuditRefusal(c.action, cause)
	return kvpb.Detail(kvpb.Reason_REASON_PERMISSION_DENIED, "%s", cause)
}
