package work

import (
	"hash/crc32"
	"unsafe"

	"github.com/miruvor/miruvor/internal/keyspace"
)

// Tenant identifies whose work a request is. Namespace is the [Sum] of a prefix, and zero for the root. User is a
// [UserSum]. If two names have the same sum, they merely share one turn.
type Tenant struct{ Namespace, User uint32 }

// TenantOf returns the tenant that acts on a stored key.
func TenantOf(storedKey []byte, userSum uint32) Tenant {
	prefix, _, _ := keyspace.CutNamespace(storedKey)
	return Tenant{Namespace: Sum(prefix), User: userSum}
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Sum stands for a namespace's prefix between routers and stores.
func Sum(name []byte) uint32 { return crc32.Checksum(name, castagnoli) }

// UserSum stands for a user's name. It is zero for the default user, so requests without authentication carry none.
// The routers' own requests have no name, and so count as that user's.
func UserSum(name string) uint32 {
	if name == "default" {
		return 0
	}
	return Sum(unsafe.Slice(unsafe.StringData(name), len(name))) // A conversion would allocate.
}
