package guard

import (
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// StoresKeyspaceEvents reports whether the cluster's feature level lets each namespace have its own
// notify-keyspace-events. If not, all namespaces share one value.
func (g *Guard) StoresKeyspaceEvents() bool {
	p := g.Policy()
	return p != nil && p.Record().StoresKeyspaceEvents
}

// NarrowsKeyspaceEvents reports whether the caller can turn classes of keyspace events off, by setting
// notify-keyspace-events to a subset of the enabled classes. Until a namespace has stored its own setting, the
// enabled classes are the operator's choice, and only an administrator may turn any off.
func (c *Caller) NarrowsKeyspaceEvents() bool {
	v := c.current()
	if _, stored := v.state.policy.KeyspaceEvents(v.namespace.GetName()); stored {
		return v.setsEvents()
	}
	return v.allows((*access.User).Administers)
}

// AuthorizeKeyspaceEvents refuses a caller that may not change notify-keyspace-events. In a namespace, a change needs
// the same permissions as FLUSHALL. Only an administrator may change the root namespace's setting, or a setting that
// all namespaces share.
func (c *Caller) AuthorizeKeyspaceEvents(action string) *kvpb.ErrorDetail {
	switch k := c.begin(action); {
	case k.setsEvents():
		return nil
	case k.hasOwnEvents():
		return k.deny(access.Write, "all keys of namespace "+k.namespace.Name)
	default:
		return k.deny(access.Admin, "the cluster")
	}
}

func (v *view) setsEvents() bool {
	return v.allows(func(u *access.User) bool {
		return u.Administers() || v.hasOwnEvents() && u.Prefix(access.Write, access.NamespaceOf(v.namespace).Prefix())
	})
}

func (v *view) hasOwnEvents() bool {
	return v.namespace != nil && v.state.policy.Record().StoresKeyspaceEvents
}
