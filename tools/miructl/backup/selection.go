package backup

import (
	"bytes"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/shard/command"
)

// Selection says which keys of a backup are restored, and under which names. The zero value restores all keys
// unchanged.
type Selection struct {
	// Prefix selects the keys that begin with it. ToPrefix replaces that prefix in the restored keys. If the field To
	// names a namespace, both prefixes apply to the keys within each Redis database.
	Prefix, ToPrefix []byte
	// From is the name of the backup's namespace whose keys are restored, whichever layout that namespace had. An
	// empty name means the root namespace. From is ignored if the field To is the root.
	From string
	// To is the namespace that receives the keys. If it is the root namespace, keys stay in the namespaces that they
	// have in the backup.
	To keyspace.Namespace
	// Except lists the namespaces whose keys are left out.
	Except []keyspace.Namespace
}

// apply returns a record under its new name, or nil if the record is not selected. It does not modify its argument.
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
	renamed := proto.CloneOf(r)
	renamed.Key = key
	return renamed, nil
}

// rename returns the name under which a full key is restored, and whether it is selected at all.
func (s Selection) rename(full []byte) (renamed []byte, selected bool) {
	n, key, _ := keyspace.NamespaceOf(full) // the root, if the prefix names no namespace
	var before []byte
	switch db, inDatabase, hasDatabase := n.Split(full); {
	case slices.Contains(s.Except, n):
		return nil, false
	case s.To.IsRoot():
		key = full
	case n.Name != s.From:
		return nil, false
	case hasDatabase:
		before, key = s.To.Database(db).Prefix(), inDatabase
	case n.IsRoot(): // the key was written before the cluster supported Redis databases
		before, key = s.To.Database(0).Prefix(), full
	default: // gRPC and HTTP can write keys that are outside all Redis databases
		before = s.To.Prefix()
	}
	rest, selected := bytes.CutPrefix(key, s.Prefix)
	if !selected || before == nil && bytes.Equal(s.Prefix, s.ToPrefix) {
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

// probes renames the keys with which a restore tests the cluster's feature level, so that they lie under a prefix
// that the restore writes to. The caller may have permissions only there.
func (s Selection) probes(keys [][]byte) (moved [][]byte) {
	targets := s.targets()
	for _, key := range keys {
		key = slices.Concat(targets[len(targets)-1], key)
		moved = append(moved, key[:min(len(key), command.MaxKey)])
	}
	return moved
}
