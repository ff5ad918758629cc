package commands

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// Database translates between the keys that a client sends and the full keys that stores hold, which begin with the
// database's prefix. A Database is immutable.
//
// A command's plan function sees only the client's keys, and a request has only full keys. Planner.read,
// Planner.write and opRequest build all requests, and add the prefix. So a plan cannot reach another database,
// whichever keys it uses or derives, and the keys in its reply need no translation.
type Database struct {
	keyspace.Keyspace
	prefix []byte
	// hasOthers is true once the cluster has reserved the key prefixes of namespaces and databases. Until then all
	// keys belong to database 0.
	hasOthers bool
}

const errReservedKey = "ERR keys that begin with __db:, __ns: or {__ns: belong to other databases and namespaces: use another name, or SELECT"

// NewDatabase returns the Database of a keyspace. hasOthers says whether the cluster has any database besides
// database 0 of the root namespace.
func NewDatabase(k keyspace.Keyspace, hasOthers bool) *Database {
	return &Database{Keyspace: k, prefix: k.Prefix(), hasOthers: hasOthers}
}

// HasOthers reports whether, when d was created, the cluster had databases besides database 0 of the root namespace.
func (d *Database) HasOthers() bool { return d.hasOthers }

// Select returns the database with the given number in d's namespace, or the error reply. The argument caller is nil
// if the result only serves to check rights.
func (d *Database) Select(caller *guard.Caller, action string, number []byte) (_ *Database, errText string) {
	n, ok := wire.ParseInt(number)
	switch {
	case !ok:
		return nil, ErrNotInteger
	case n != int64(int32(n)):
		return nil, "ERR value is out of range, value must between -2147483648 and 2147483647"
	case n < 0 || n >= keyspace.Databases:
		return nil, errDBIndex
	case int(n) == d.DB:
		return d, ""
	}
	if n > 0 && caller != nil {
		if refusal := caller.AuthorizeDatabases(action); refusal != nil {
			return nil, RefusalText(refusal)
		}
	}
	return NewDatabase(d.Namespace.Database(int(n)), d.hasOthers || n > 0 && caller != nil), ""
}

// IsDatabase reports whether an argument is a valid database number for Redis. If Select refuses such a number, the
// cause is the cluster's state and not the argument.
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

// Keys returns the full key for each of a client's keys.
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

// Span returns the range of full keys between two of the client's keys. An empty bound is open. The range may include
// keys of other databases, which the method Hides identifies.
func (d *Database) Span(start, end []byte) guard.Span {
	s := guard.Span{Start: d.Key(start), End: d.Key(end)}
	if len(end) == 0 {
		s.End = kvpb.PrefixEnd(d.prefix)
	}
	// The bounds are cut to the longest possible key. The start keeps one more byte, because a scan may resume just
	// after such a key.
	s.Start = s.Start[:min(len(s.Start), MaxKeyBytes+1)]
	s.End = s.End[:min(len(s.End), MaxKeyBytes)]
	return s
}

// Hides reports whether a stored key within a range from Span belongs to another database. That happens only in
// database 0 of the root namespace, which has no key prefix.
func (d *Database) Hides(full []byte) bool {
	return d.prefix == nil && d.hasOthers && keyspace.Reserved(full)
}

// Has reports whether a full key belongs to the database.
func (d *Database) Has(full []byte) bool { return bytes.HasPrefix(full, d.prefix) && !d.Hides(full) }

// Invalid reports whether a client's key cannot be stored. Redis accepts such keys, so a read finds
// nothing instead of failing.
func (d *Database) Invalid(key []byte) bool {
	return InvalidKey(key) || len(d.prefix)+len(key) > MaxKeyBytes || d.Hides(key)
}

// InvalidKey reports whether no database can store a key.
func InvalidKey(key []byte) bool { return len(key) == 0 || len(key) > MaxKeyBytes }

func (d *Database) errInvalid(key []byte) string {
	most := MaxKeyBytes - len(d.prefix)
	switch {
	case len(key) == 0:
		return fmt.Sprintf("ERR the key is empty: a key has 1 to %d bytes", most)
	case len(key) > most:
		return fmt.Sprintf("ERR the key has more than %d bytes, the maximum", most)
	}
	return errReservedKey
}
