package guard

import (
	"cmp"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// refuseRestoring keeps the clients of a namespace from its keys while a restore replaces them (B22). The gates do not
// suffice: they let reads pass, and a standby has none.
func (v *view) refuseRestoring() *kvpb.ErrorDetail {
	if n := cmp.Or(v.namespace, v.selected); n.GetRestoring() != 0 {
		return beingRestored(n.Name)
	}
	return nil
}

// CheckRestoring refuses while a restore replaces the caller's namespace. It is for streams, whose reads are not
// authorized one by one.
func (c *Caller) CheckRestoring() *kvpb.ErrorDetail { return c.current().refuseRestoring() }

func beingRestored(namespace string) *kvpb.ErrorDetail {
	return kvpb.Detail(kvpb.Reason_REASON_NOT_READY, "namespace %s is being restored: try again later", namespace)
}
