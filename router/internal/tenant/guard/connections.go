package guard

import (
	"github.com/miruvor/miruvor/internal/net/listen"
	"github.com/miruvor/miruvor/internal/process/memory"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/protocol"
)

// NewShares returns the limiter that divides a port's connections among the namespaces, including the root namespace.
//
// To make room for a new connection, the limiter may close one that has sent nothing. It never does so in a cluster
// with neither authentication nor namespaces, because no client takes priority there.
func (g *Guard) NewShares(of *protocol.Protocol, connections int, accounts memory.Accounts) *listen.Shares {
	mayEvict := func() bool {
		p := g.Policy()
		return p != nil && (p.Enabled() || len(p.Record().Namespaces) > 0)
	}
	shares := &listen.Shares{Max: connections, Flag: "--" + of.ClientsFlag, MayEvict: mayEvict, OnEvict: g.evictions.Inc}
	return shares.Join(of.Memory(accounts).Connections)
}

// ClaimConnection counts the client's connection against its namespace's share of the port's connection limit. It
// returns BUSY if that share is used up. It does nothing for a client that has not authenticated. Repeated calls are
// cheap, and count the connection only once.
func (c *Caller) ClaimConnection(slot *listen.Slot) *kvpb.ErrorDetail {
	v := c.current()
	if v.err != nil || v == c.claimed.Load() {
		return nil
	}
	// Decide whether the client may use the connections that are reserved for administrators. Without authentication,
	// every client has an administrator's rights. In that case only clients in the root namespace qualify, because
	// real administrators connect there.
	administers := v.allows((*access.User).Administers) && (v.authenticated() || v.namespace == nil)
	return c.claim(slot, v, administers)
}

// ClaimConnectionAsGuest is for a caller that is served without credentials. It counts the connection towards the
// root namespace's share of the port.
func (c *Caller) ClaimConnectionAsGuest(slot *listen.Slot) *kvpb.ErrorDetail {
	return c.claim(slot, c.current(), false)
}

func (c *Caller) claim(slot *listen.Slot, v *view, administers bool) *kvpb.ErrorDetail {
	owner, otherNamespaces := "the root", len(v.state.policy.Record().Namespaces)
	if v.namespace != nil {
		owner = "namespace " + v.namespace.Name
		otherNamespaces--
	}
	held, ok := slot.Claim(listen.Tenant{ID: v.namespace.GetId(), Administrator: administers, HasNeighbours: otherNamespaces > 0})
	if ok {
		c.claimed.Store(v)
		return nil
	}
	c.claimed.Store(nil)
	if slot.Released() {
		// The client has disconnected, for example while its password was hashed. This does not count as a refusal,
		// so it is not audited.
		return kvpb.Detail(kvpb.Reason_REASON_BUSY, "the connection is closed: connect again")
	}
	port := slot.Shares()
	d := kvpb.Detail(kvpb.Reason_REASON_BUSY, "%s has its share of this port, %d of %d connections%s, and the rest is for other namespaces and administrators: "+
		"close some, or raise the router's %s", owner, held, port.Max, port.Explain(), port.Flag)
	d.RetryAfterMs = uint32(connectionRetryAfter.Milliseconds())
	return c.refuse(v, causeConnections, "connect", "", d)
}
