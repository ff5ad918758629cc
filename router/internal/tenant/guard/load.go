package guard

import (
	"cmp"
	"crypto/x509"
	"crypto/x509/pkix"
	"strings"
	"sync/atomic"
	"time"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// Viewer is what a caller may see of the load that clients cause.
type Viewer struct {
	user *access.User // nil if authentication is off
}

// View returns the caller's rights at this moment, or refuses a caller that may do nothing.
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

// SeesUser reports whether the viewer may see a user's name, addresses and quota.
func (v Viewer) SeesUser(name string) bool {
	return v.SeesAllUsers() || v.user.Name() == name && !v.user.ConfinedByToken()
}

// SeesRequestsOf reports whether the viewer may see a user's requests, even if the user's name must stay hidden.
func (v Viewer) SeesRequestsOf(name string) bool { return v.SeesCluster() || v.SeesUser(name) }

// SeesKey reports whether the viewer may see the name of a key, or of every key with a prefix.
func (v Viewer) SeesKey(key []byte, isPrefix bool) bool {
	switch {
	case v.user == nil:
		return true
	case isPrefix:
		return v.user.Prefix(access.Read, key)
	}
	return v.user.Key(access.Read, key)
}

// User returns the user that the caller's last check has authenticated. The router's own requests have no user. The
// method does not block.
func (c *Caller) User() (name string, authenticated bool) {
	v := c.view.Load()
	if c.guard == nil || v == nil || v.err != nil {
		return "", false
	}
	return cmp.Or(v.name, access.DefaultUser), true
}

// Remote returns the client's address, or "" for the router's own requests.
func (c *Caller) Remote() string {
	if c.remote == nil {
		return ""
	}
	return c.remote.String()
}

// ReportUserTo makes the caller store its user's name in *name whenever it authenticates. The name is empty if
// authentication is off. ReportUserTo must be called before the caller's first check.
func (c *Caller) ReportUserTo(name *atomic.Pointer[string]) { c.reportTo = name }

// Credentials returns what identifies the caller to another router. That is an Authorization header if the caller has
// credentials, and otherwise the user of its certificate. Both results may be empty.
func (c *Caller) Credentials() (header, certificateUser string) {
	v := c.current()
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.credentials != nil:
		return c.credentials.Header(), ""
	case v.user != nil && c.certificate != nil && v.state.policy.Certificate(c.certificate).User != "":
		return "", v.name
	}
	return "", ""
}

// OnBehalfOf returns the Caller for a client whose call another router has forwarded. c is the forwarding router. The
// client gets the call's Authorization header. If certificateUser is not empty, the client counts as having that
// user's certificate.
//
// Only a router with a node certificate is trusted to have verified the client's certificate. If any other router
// names a user, the client is refused. Treating the client as anonymous instead could give it more permissions than
// that user has.
func (c *Caller) OnBehalfOf(certificateUser string, routerIsNode bool) *Caller {
	if c.guard == nil {
		return c
	}
	client := c.guard.NewCaller(c.listener, c.remote)
	c.mu.Lock()
	defer c.mu.Unlock()
	client.credentials = c.credentials
	switch {
	case certificateUser == "":
	case routerIsNode:
		client.certificate = &x509.Certificate{Subject: pkix.Name{CommonName: certificateUser}}
	default:
		client.credentials = &access.Credentials{} // empty credentials match no user, so the client is refused
	}
	return client
}

// AuthorizeKill refuses a caller that may not close the connections of other clients.
//
// If authentication is off, the argument allowedIfOpen must also be true; the operator sets it with --admin-actions.
// The reason is that every client then counts as an administrator. The operator may be relying on a firewall around
// the placement driver to keep clients from administering the cluster.
func (c *Caller) AuthorizeKill(action string, allowedIfOpen bool) *kvpb.ErrorDetail {
	k := c.begin(action)
	switch {
	case !k.allows((*access.User).Administers):
		return k.deny(access.Admin, "the cluster")
	case k.user != nil || allowedIfOpen:
		return nil
	}
	d := kvpb.Detail(kvpb.Reason_REASON_PERMISSION_DENIED, "in a cluster without users, this router lets no client close the connections of others: "+
		"add users (miructl auth enable), or start the router with --admin-actions")
	return c.refuse(k.view, causeRights, action, "the cluster", d)
}

// AuditAlways records an action that affects other clients. Unlike Audit, it does so even if authentication is off.
func (c *Caller) AuditAlways(action, target string) {
	if c.guard != nil {
		c.record(c.current(), access.Event{Action: action, Target: target, Outcome: access.Done})
	}
}

// QuotaUsage is the state of a quota at this router. A maximum of zero means no limit.
type QuotaUsage struct {
	MaxRequestsPerSecond, MaxBytesPerSecond, MaxKeys, MaxStorageBytes uint64
	// Keys and StorageBytes are the results of the last count. Counting stops at twice the limits.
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
			u.MaxKeys, u.Keys = q.limit.keys, q.keys.Load()
			u.MaxStorageBytes, u.StorageBytes = q.limit.bytes, q.bytes.Load()
		}
		usage[name] = u
	}
	return usage
}

func (g *Guard) throttles(a *account) bool {
	return g.now().Sub(time.Unix(a.auditedAt.Load(), 0)) < throttledFor
}
