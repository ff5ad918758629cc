package guard

import (
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/kvpb"
)

// NarrowsKeyspaceEvents reports whether the caller may turn off classes of events in the Redis setting
// notify-keyspace-events. If the caller's namespace has its own value of the setting, the caller only needs
// permission to change that value. Otherwise the value comes from the router's configuration, and the caller must be
// an administrator.
func (c *Caller) NarrowsKeyspaceEvents() bool {
	v := c.current()
	if _, stored := v.state.policy.KeyspaceEvents(v.namespace.GetName()); stored {
		return v.setsEvents()
	}
	return v.allows((*access.User).Administers)
}

// AuthorizeKeyspaceEvents refuses a caller that may not change notify-keyspace-events. In a namespace, a change needs
// the same permissions as FLUSHALL. Only an administrator may change the root namespace's setting.
func (c *Caller) AuthorizeKeyspaceEvents(action string) *kvpb.ErrorDetail {
	switch k := c.begin(action); {
	case k.setsEvents():
		return nil
	case k.namespace != nil:
		return k.deny(access.Write, "all keys of namespace "+k.namespace.Name)
	default:
		return k.deny(access.Admin, "the cluster")
	}
}

func (v *view) setsEvents() bool {
	return v.allows(func(u *access.User) bool {
		return u.Administers() || (v.namespace != nil && u.Prefix(access.Write, access.NamespaceOf(v.namespace).Prefix()))
	})
}
