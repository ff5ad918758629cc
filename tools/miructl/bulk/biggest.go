package bulk

import (
	"slices"
	"sort"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/bulk/kvtext"
)

// SizedKey is a key and its size, for output.
type SizedKey struct {
	// Namespace is empty for the root, and for the user's own namespace if only a database was selected.
	Namespace string `json:"namespace"`
	Database  int    `json:"database"`
	// Key is the plain key, with the escapes of package kvtext.
	Key   string `json:"key"`
	Type  string `json:"type"`
	Bytes uint64 `json:"bytes"`
}

// Biggest keeps the largest of the keys that it is given.
type Biggest struct {
	// Max is how many keys it keeps.
	Max int `json:"-"`
	// Count and Bytes cover all keys that were given.
	Count int64  `json:"count"`
	Bytes uint64 `json:"bytes"`
	// Keys has the largest first, and keys of one size in the order given.
	Keys []SizedKey `json:"biggest"`
}

// Add counts a plain key of the given database.
func (b *Biggest) Add(in keyspace.Keyspace, key []byte, t client.Type, bytes uint64) {
	b.Count++
	b.Bytes += bytes
	rank := sort.Search(len(b.Keys), func(i int) bool { return b.Keys[i].Bytes < bytes })
	if rank < b.Max {
		b.Keys = slices.Insert(b.Keys[:min(len(b.Keys), b.Max-1)], rank, SizedKey{in.Namespace.Name, in.DB, kvtext.Escape(key), t.String(), bytes})
	}
}
