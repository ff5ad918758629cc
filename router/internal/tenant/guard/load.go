package guard

import (
	"cmp"
	"crypto/x509"
	"crypto/x509/pkix"
	"net/netip"
	"strings"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// Viewer decides which parts of the traffic statistics a caller may see.
type Viewer struct {
	user *access.User // nil if the caller may see everything
}

// View returns what the caller may currently see in load reports. It refuses a caller that has no access at all.
func (c *Caller) View(action string) (Viewer, *kvpb.ErrorDetail) {
	v := c.current()
	if v.err != nil {
		return Viewer{}, c.refuseCaller(v, action, "")
	}
	return Viewer{v.user}, nil
}

// SeesCluster reports whether the viewer may see the traffic of shards, routers and all clients.
func (v Viewer) SeesCluster() bool { return v.user == nil || v.user.Monitors() }

// SeesAllUsers reports whether the viewer may see the names and addresses of other users.
func (v Viewer) SeesAllUsers() bool { return v.user == nil || v.user.Administers() }

// SeesConnections reports whether the viewer may see the connections of all clients. The tenant of an open cluster may not.
func (v Viewer) SeesConnections() bool {
	return v.user == nil || (v.user.Administers() && v.user.Namespace() == nil)
}

// SeesNamespace reports whether the viewer may see a namespace's name. The tenant of an open cluster sees only its own.
func (v Viewer) SeesNamespace(name string) bool {
	return v.user == nil || (v.user.Monitors() && (v.user.Namespace() == nil || v.user.Namespace().Name == name))
}

// SeesUser reports whether the viewer may see a user's name, addresses and quota.
func (v Viewer) SeesUser(name string) bool {
	return v.SeesAllUsers() || (v.user.Name() == name && !v.user.ConfinedByToken())
}

// SeesRequestsOf reports whether the viewer may see the named user's requests in a load report. Even then, the user's
// name is hidden unless SeesUser returns true.
func (v Viewer) SeesRequestsOf(name string) bool { return v.SeesCluster() || v.SeesUser(name) }

// SeesKey reports whether the viewer may see a key's name in a load report. If isPrefix is true, the viewer must be
// allowed to read all keys that begin with "key".
func (v Viewer) SeesKey(key []byte, isPrefix bool) bool {
	switch {
	case v.user == nil:
		return true
	case isPrefix:
		return v.user.Prefix(access.Read, key)
	}
	return v.user.Key(access.Read, key)
}

// User returns the name of the caller's user, as of the last permission check. The router's own requests have no
// user. The method does not block.
func (c *Caller) User() (name string, authenticated bool) {
	login, authenticated := c.LoggedIn()
	return login.User, authenticated
}

// Remote returns the client's address, or "" for the router's own requests.
func (c *Caller) Remote() string {
	if c.remote == nil {
		return ""
	}
	return c.remote.String()
}

// LoggedIn is like User, and also names the token.
func (c *Caller) LoggedIn() (login access.Login, authenticated bool) {
	v := c.view.Load()
	if c.guard == nil || v == nil || v.err != nil {
		return login, false
	}
	return access.Login{User: cmp.Or(v.login.User, access.DefaultUser), TokenName: v.login.TokenName}, true
}

// Connection is what the callers of one network connection share with the list of clients. It holds nothing of the socket,
// because samples of the load outlive that.
type Connection struct {
	Protocol string
	Host     netip.Addr
	// Login is set each time a caller authenticates. The login may be empty in an open cluster.
	Login atomic.Pointer[access.Login]
}

// SetConnection must be called before the first permission check.
func (c *Caller) SetConnection(to *Connection) { c.connection = to }

// Connection returns the argument of SetConnection, or nil.
func (c *Caller) Connection() *Connection { return c.connection }

// Credentials returns the client's identity, for forwarding a call to another router. For a password or a token, it
// returns an Authorization header. For a client with only a TLS certificate, it returns the certificate's user name.
// For an anonymous client, both results are empty.
func (c *Caller) Credentials() (header, certificateUser string) {
	v := c.current()
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.credentials != nil:
		return c.credentials.Header(), ""
	case v.user != nil && c.certificate != nil && v.state.policy.Certificate(c.certificate).User != "":
		return "", v.login.User
	}
	return "", ""
}

// OnBehalfOf handles a call that another router has forwarded. c represents that router, and the result represents
// the original client.
//
// The client is identified by the call's Authorization header, or by certificateUser, the name in the client's TLS
// certificate. That name is trusted only if the sender has proved that it belongs to the cluster (routerIsNode). An
// untrusted name makes the call fail. Ignoring it would be unsafe, because anonymous clients may have more
// permissions than the named user.
func (c *Caller) OnBehalfOf(certificateUser string, routerIsNode bool) *Caller {
	if c.guard == nil {
		return c
	}
	client := c.guard.NewCaller(c.protocol, c.remote)
	c.mu.Lock()
	defer c.mu.Unlock()
	client.credentials, client.verified = c.credentials, c.verified
	switch {
	case certificateUser == "":
	case routerIsNode:
		client.certificate = &x509.Certificate{Subject: pkix.Name{CommonName: certificateUser}}
	default:
		client.credentials = &access.Credentials{} // empty credentials match no user, so the client is refused
	}
	return client
}

// AuthorizeKill checks that the caller may close the connections of other clients. Only administrators may.
//
// With authentication off, it refuses every client unless allowedIfOpen is true (the flag --admin-actions). A cluster
// without authentication may rely on a firewall around the placement driver to block administrative actions. Closing
// connections needs only a router, and would bypass that firewall.
func (c *Caller) AuthorizeKill(action string, allowedIfOpen bool) *kvpb.ErrorDetail {
	k := c.begin(action)
	if d := c.AuthorizeAdmin(action); d != nil || k.authenticated() || allowedIfOpen {
		return d
	}
	d := kvpb.Detail(kvpb.Reason_REASON_PERMISSION_DENIED, "in a cluster without users, this router lets no client close the connections of others: "+
		"add users (miructl auth enable), or start the router with --admin-actions")
	return c.refuse(k.view, causeRights, action, "the cluster", d)
}

// QuotaUsage is the state of a quota at this router. A maximum of zero means no limit.
type QuotaUsage struct {
	MaxRequestsPerSecond, MaxBytesPerSecond, MaxKeys, MaxStorageBytes uint64
	// Keys and StorageBytes are the usage as last measured. Counting stops at twice the quota, so the true usage may
	// be higher. They are zero while only other routers measure it.
	Keys, StorageBytes uint64
	Throttled          bool
}

// QuotaUsage returns the state of the quotas in force, by user name. The cluster's quota is under the empty name.
func (g *Guard) QuotaUsage() map[string]QuotaUsage {
	usage := map[string]QuotaUsage{}
	for name, a := range g.state.Load().accounts {
		if strings.HasPrefix(name, namespacePrefix) {
			continue
		}
		u := QuotaUsage{Throttled: g.throttles(a)}
		if a.requests != nil {
			u.MaxRequestsPerSecond = a.requests.perSecond
		}
		if a.bytes != nil {
			u.MaxBytesPerSecond = a.bytes.perSecond
		}
		if q := a.data; q != nil {
			u.MaxKeys, u.MaxStorageBytes = q.limit.keys, q.limit.bytes
			if !q.recent.dormant.Load() {
				u.Keys, u.StorageBytes = q.keys.Load(), q.bytes.Load()
			}
		}
		usage[name] = u
	}
	return usage
}

func (g *Guard) throttles(a *account) bool {
	return g.now().Sub(time.Unix(a.auditedAt.Load(), 0)).Abs() < throttledFor
}
