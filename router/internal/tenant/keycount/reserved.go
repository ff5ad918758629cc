package keycount

import (
	"bytes"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/shard/partition"
)

// ReservedKeys is the result of a search for keys with reserved prefixes. The router searches only when the placement
// driver asks it to. The zero value means that there is no result.
type ReservedKeys struct {
	None bool
	// First is the first key with a reserved prefix that the search has found, or nil.
	First []byte
}

// Reserved returns the result of the last check whether databases and namespaces can be enabled. The router reports the
// result to the placement driver.
func (c *Counter) Reserved() ReservedKeys {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.reserved
}

// checkReserved searches for a key that prevents enabling databases and namespaces. The search runs only while the
// placement driver asks for it. It is repeated at every call, because the key may have been deleted.
func (c *Counter) checkReserved(policy *access.Policy) {
	var found ReservedKeys
	if policy.Record().Keyspaces == pdpb.KeyspaceState_KEYSPACE_STATE_CHECKING {
		found = c.findReserved()
	}
	c.config.Guard.SetBlockingKey(found.First)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.reserved = found
}

// Databases and namespaces cannot be enabled while an existing key has one of their reserved prefixes. findReserved
// searches for such a key. It returns the zero value if a shard is unavailable.
func (c *Counter) findReserved() (found ReservedKeys) {
	for _, r := range keyspace.ReservedRanges() {
		err := c.config.Scan(c.ctx, guard.Span(r), partition.Whole, false, func(record *kvpb.Record) bool {
			found.First = bytes.Clone(record.Key)
			return false
		})
		if err != nil || found.First != nil {
			return found
		}
	}
	return ReservedKeys{None: true}
}
