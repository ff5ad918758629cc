package commands

import (
	"bytes"
	"errors"
	"slices"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// Database translates between a client's keys and the full keys that stores hold. A full key begins with the
// database's prefix. A Database is immutable.
//
// A command's implementation (Row.Plan) sees only the client's keys. The prefix is added by Planner.read,
// Planner.write or opRequest, which build all requests. So a client cannot craft a key that reaches another database.
// The keys in a reply need no translation.
type Database struct {
	keyspace.Keyspace
	prefix []byte
	// hasOthers is true once the cluster supports multiple databases and namespaces. Some key prefixes are then
	// reserved for them. Until then, all keys belong to database 0.
	hasOthers bool
}

var errReservedKey = errors.New("ERR keys that begin with __db:, __ns: or {__ns: belong to other databases and namespaces: use another name, or SELECT")

// NewDatabase returns the Database of a keyspace. hasOthers says whether the cluster supports multiple databases and
// namespaces.
func NewDatabase(k keyspace.Keyspace, hasOthers bool) *Database {
	return &Database{Keyspace: k, prefix: k.Prefix(), hasOthers: hasOthers}
}

// HasOthers reports whether the cluster supported multiple databases and namespaces when d was created.
func (d *Database) HasOthers() bool { return d.hasOthers }

// Select returns the database with the given number in d's namespace, or an error reply. Pass nil for "caller" to
// check a command's permissions without running the command.
func (d *Database) Select(caller *guard.Caller, action string, number []byte) (*Database, error) {
	n, ok := wire.ParseInt(number)
	switch {
	case !ok:
		return nil, Plain(ErrNotInteger)
	case n != int64(int32(n)):
		return nil, Plain("ERR value is out of range, value must between -2147483648 and 2147483647")
	case n < 0 || n >= keyspace.Databases:
		return nil, Plain(errDBIndex)
	case int(n) == d.DB:
		return d, nil
	}
	if n > 0 && caller != nil {
		if refusal := caller.AuthorizeDatabases(action); refusal != nil {
			return nil, Denial(refusal)
		}
	}
	return NewDatabase(d.Namespace.Database(int(n)), d.hasOthers || (n > 0 && caller != nil)), nil
}

// IsDatabase reports whether Redis would accept the argument as a database number. Database.Select may still refuse
// the number, depending on the cluster's state.
func IsDatabase(number []byte) bool {
	n, ok := wire.ParseInt(number)
	return ok && n >= 0 && n < keyspace.Databases
}

// Key returns the full key for a client's key, by adding the database's prefix.
func (d *Database) Key(key []byte) []byte {
	if d.prefix == nil {
		return key
	}
	return slices.Concat(d.prefix, key)
}

// Keys returns a client's keys with the database's prefix added to each.
func (d *Database) Keys(keys [][]byte) [][]byte {
	if d.prefix == nil {
		return keys
	}
	full := make([][]byte, len(keys))
	for i, key := range keys {
		full[i] = d.Key(key)
	}
	return full
}

// Name returns the client's key for a full key, by removing the database's prefix.
func (d *Database) Name(full []byte) []byte { return full[len(d.prefix):] }

// Span converts a range of a client's keys to a range of stored keys, by adding the database's prefix. An empty start
// or end means no bound on that side.
//
// Database 0 of the root namespace has no prefix, so its range may include keys of other databases. Use
// Database.Hides to filter those out.
func (d *Database) Span(start, end []byte) guard.Span {
	s := guard.Span{Start: d.Key(start), End: d.Key(end)}
	if len(end) == 0 {
		s.End = kvpb.PrefixEnd(d.prefix)
	}
	// Truncate both bounds to the maximum key length. The start may be one byte longer, so that a scan can resume
	// just after a key of that length.
	s.Start = s.Start[:min(len(s.Start), MaxKeyBytes+1)]
	s.End = s.End[:min(len(s.End), MaxKeyBytes)]
	return s
}

// Hides reports whether a scan of d must skip a stored key, because the key belongs to another database. Only
// database 0 of the root namespace meets such keys. It has no key prefix, so its key range includes all other
// databases.
func (d *Database) Hides(full []byte) bool {
	return d.prefix == nil && d.hasOthers && keyspace.Reserved(full)
}

// Has reports whether a stored key, including its prefix, belongs to the database.
func (d *Database) Has(full []byte) bool { return bytes.HasPrefix(full, d.prefix) && !d.Hides(full) }

// Invalid reports whether a client's key cannot be stored, because it is empty, too long or has a reserved prefix.
// Redis accepts such keys. For compatibility, a read of one reports a missing key instead of an error.
func (d *Database) Invalid(key []byte) bool {
	return InvalidKey(key) || len(d.prefix)+len(key) > MaxKeyBytes || d.Hides(key)
}

// InvalidKey reports whether a key is empty or too long, and thus invalid in every database.
func InvalidKey(key []byte) bool { return len(key) == 0 || len(key) > MaxKeyBytes }

func (d *Database) errInvalid(key []byte) error {
	most := MaxKeyBytes - len(d.prefix)
	switch {
	case len(key) == 0:
		return redislimit.Key.Errorf("ERR the key is empty: a key has 1 to %d bytes", most)
	case len(key) > most:
		return redislimit.Key.Errorf("ERR the key has more than %d bytes, the maximum", most)
	}
	return errReservedKey
}
