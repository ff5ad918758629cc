package access

import (
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// HasRestoring reports whether a restore is replacing the keys of any namespace.
func HasRestoring(record *pdpb.AccessPolicy) bool {
	return slices.ContainsFunc(record.GetNamespaces(), func(n *pdpb.Namespace) bool { return n.Restoring != 0 })
}

// BeginsRestore reports whether a change begins a run that replaces the namespace's keys. The run deletes the keys of
// both layouts, so it may choose either (B22). The old record may be nil.
func BeginsRestore(n, old *pdpb.Namespace) bool {
	return n.Restoring != 0 && n.Restoring != old.GetRestoring()
}

func describeRestoring(n *pdpb.Namespace) string {
	if n.Restoring == 0 {
		return ""
	}
	return fmt.Sprintf(" restoring=%d", n.Restoring)
}
