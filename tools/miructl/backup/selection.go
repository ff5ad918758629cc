package backup

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/keyspace/functionkey"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
)

// Selection says which keys of a backup are restored, and under which names. The zero value restores all keys
// unchanged.
type Selection struct {
	// Prefix selects the keys to restore, and ToPrefix replaces that prefix. For example, "a/" and "b/" restore the
	// key "a/x" as "b/x". If Selection.To is a named namespace, keys are matched without their namespace and database
	// prefixes.
	Prefix, ToPrefix []byte
	// From names the one namespace of the backup whose keys are restored; "" is the root namespace. If Selection.To
	// is the root namespace, this field is ignored, and the restore covers all namespaces.
	From string
	// To is the namespace that receives the keys. If it is the root namespace, keys stay in the namespaces that they
	// have in the backup.
	To keyspace.Namespace
	// Except lists the namespaces whose keys are left out.
	Except []keyspace.Namespace
}

// apply prepares a record of the backup for the restore, renaming its key if necessary. It returns nil if the record
// is not selected. It does not modify its argument.
func (s Selection) apply(r *kvpb.Record) (*kvpb.Record, error) {
	key, selected := s.rename(r.Key)
	switch {
	case !selected:
		return nil, nil
	case bytes.Equal(key, r.Key):
		return r, nil
	case len(key) == 0 || len(key) > command.MaxKey:
		return nil, fmt.Errorf("the new name of key %.80q would have %d bytes, and a key has 1 to %d: choose another prefix or name", r.Key, len(key), command.MaxKey)
	}
	return &kvpb.Record{Key: key, Value: r.Value, Version: r.Version, ExpiryMs: r.ExpiryMs, Type: r.Type, Deleted: r.Deleted, Edit: r.Edit}, nil
}

// rename maps a key of the backup to the key that the restore writes, and reports whether the key is selected at all.
// Both keys include their namespace and database prefixes.
func (s Selection) rename(full []byte) (renamed []byte, selected bool) {
	// NamespaceOf fails if the key has a malformed namespace prefix. Ignore that, and treat it as a key of the root
	// namespace.
	n, key, _ := keyspace.NamespaceOf(full)
	var before []byte
	switch db, inDatabase, hasDatabase := n.Split(full); {
	case slices.Contains(s.Except, n):
		return nil, false
	case s.To.IsRoot():
		key = full
	case n.Name != s.From:
		return nil, false
	case functionkey.Is(full):
		return functionkey.Of(s.To), len(s.Prefix)+len(s.ToPrefix) == 0
	case hasDatabase:
		before, key = s.To.Database(db).Prefix(), inDatabase
	// In the root namespace, a prefix such as "__db:3__:" selects a Redis database. If a key starts with "__db:" but
	// names no valid database, put the whole key into database 0. The key may have been written before "__db:" was
	// reserved.
	case n.IsRoot():
		before, key = s.To.Database(0).Prefix(), full
	// If a key belongs to no Redis database, change only its namespace. Clients can write such keys through gRPC and
	// HTTP.
	default:
		before = s.To.Prefix()
	}
	rest, selected := bytes.CutPrefix(key, s.Prefix)
	if !selected || (before == nil && bytes.Equal(s.Prefix, s.ToPrefix)) {
		return full, selected
	}
	return slices.Concat(before, s.ToPrefix, rest), true
}

// targets returns prefixes that together cover all keys that the restore may write.
func (s Selection) targets() [][]byte {
	if s.To.IsRoot() || len(s.ToPrefix) == 0 {
		return [][]byte{slices.Concat(s.To.Prefix(), s.ToPrefix)}
	}
	all := [][]byte{slices.Concat(s.To.Prefix(), s.ToPrefix)}
	for db := range keyspace.Databases {
		all = append(all, s.To.Database(db).Key(s.ToPrefix))
	}
	return all
}
