package guard

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
)

// SnapshotHolder returns the name to which the caller's snapshots are bound, and the number of the allowance that they
// count against (B32, B33). The users of a namespace share one allowance. Both change if the namespace is created again.
func (c *Caller) SnapshotHolder() (holder string, owner uint64) {
	v := c.current()
	holder = fmt.Sprintf("%d/%s", v.namespace.GetId(), v.login.User)
	allowance := holder
	if v.namespace != nil {
		allowance = fmt.Sprint(v.namespace.Id)
	}
	digest := sha256.Sum256([]byte(allowance))
	return holder, binary.BigEndian.Uint64(digest[:]) | 1
}
