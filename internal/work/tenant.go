package work

import (
	"hash/crc32"

	"github.com/miruvor/miruvor/internal/keyspace"
)

// Tenant identifies whose work a request is. Both fields are a [Sum] of a name, and zero for the root namespace or an
// anonymous client. If two names have the same sum, they merely share one turn.
type Tenant struct{ Namespace, User uint32 }

// TenantOf returns the tenant that acts on a stored key.
func TenantOf(storedKey []byte, userSum uint32) Tenant {
	prefix, _, _ := keyspace.CutNamespace(storedKey)
	return Tenant{Namespace: Sum(prefix), User: userSum}
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Sum stands for a user's name or a namespace's prefix between routers and stores.
func Sum(name []byte) uint32 { return crc32.Checksum(name, castagnoli) }
