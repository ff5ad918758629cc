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

// ReservedKeys is the result of the last search for existing keys under the prefixes that databases and
// namespaces need. It is zero unless the placement driver is waiting for that result.
type ReservedKeys struct {
	None bool
	// First is the first key with such a prefix, if there is one.
	First []byte
}

// Reserved returns the result of the last search for keys under the reserved prefixes, to be reported to the
// placement driver.
func (c *Counter) Reserved() ReservedKeys {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.reserved
}

// checkReserved searches for keys under the reserved prefixes, if the placement driver asks for that. It does so
// at every call, so that databases are enabled as soon as such keys are deleted.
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

// findReserved searches for a key under the prefixes of databases and namespaces. It returns the zero value if a
// shard is unavailable.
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
