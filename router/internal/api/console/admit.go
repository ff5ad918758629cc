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

// pageHeader must be in every call of the console's API. A browser lets another site's page set this header only
// after a CORS preflight, which the router never grants.
const pageHeader = "X-Miruvor-Console"

// sessionScheme marks a session's token in the Authorization header.
const sessionScheme = "Session "

const actionsOff = "this router's console changes nothing in the cluster: use miructl, or start the router with --admin-actions"

// admit checks a call's origin, identifies and authenticates the caller, and checks the caller's role. The comment of
// Console gives the reasons.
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

// checkOrigin refuses reads as well as writes that another site's page has caused.
func checkOrigin(r *http.Request) *kvpb.ErrorDetail {
	sameOrigin := true
	if site := r.Header.Get("Sec-Fetch-Site"); site != "" {
		sameOrigin = site == "same-origin"
	} else if origin := r.Header.Get("Origin"); origin != "" { // over plain HTTP, browsers send only this header
		from, err := url.Parse(origin)
		sameOrigin = err == nil && from.Host == r.Host
	}
	if !sameOrigin || r.Header.Get(pageHeader) == "" {
		return kvpb.Detail(kvpb.Reason_REASON_PERMISSION_DENIED, "this API serves only the console's own page: open /console/, or use miructl")
	}
	return nil
}

// identify sets the call's caller. The credentials come from the console session that the Authorization header names,
// or else from that header itself.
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
		// The placement driver may require a client certificate. A caller that has none must not reach the driver by
		// means of the router's certificate.
		return "in a cluster with TLS the console needs a user or a client certificate: add users (miructl auth enable), or give the browser a certificate"
	}
	host := (&url.URL{Host: r.Host}).Hostname()
	if c.config.Hosts.Has(host) || isLocal(r, host) {
		return ""
	}
	return "without a login the console serves only browsers on the router's machine, at localhost: " +
		"add users (miructl auth enable), use an SSH tunnel, or list this host name in the router's --console-hosts"
}

// proxyHeaders show that the peer relays the request of a client that may be anywhere.
var proxyHeaders = []string{"Forwarded", "Via", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto", "X-Real-Ip"}

// isLocal reports whether a request comes from this machine, under a name that no other site can own.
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

// deny writes a refusal by the console to the audit log, and returns the error for the caller.
func (c *call) deny(cause string) *kvpb.ErrorDetail {
	c.caller.AuditRefusal(c.action, cause)
	return kvpb.Detail(kvpb.Reason_REASON_PERMISSION_DENIED, "%s", cause)
}
