// Package plainkeys translates the calls of gRPC and HTTP clients that select a namespace and a database.
//
// Such a client sends and receives plain keys, which are those that a Redis client sees. The router adds the prefix
// of the namespace and database (see package keyspace) to the keys of each request before it checks anything, and
// removes it from each response. Rights, quotas, stores and logs therefore see only keys with the prefix, which are
// called full keys.
//
//	to change                               edit
//	how a client selects; its metadata      selection.go
//	keys of requests, responses, changes    keys.go
//	what miructl says about its keys        agent.go
//	scans and range deletions               ranges.go
//	which selection a caller may make       router/internal/tenant/guard/selection.go
//
// The package has no state. It must import only the protocols and package keyspace, because the Go client links it.
package plainkeys

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/miruvor/miruvor/internal/keyspace"
)

// These gRPC metadata keys carry the namespace and the database that a client has selected.
const (
	NamespaceHeader = "miruvor-namespace"
	DatabaseHeader  = "miruvor-database"
	// PrefixHeader detects that the key prefix of a client's database has changed, for example because the namespace
	// was created again. The client first learns the prefix from the response to an empty BatchGet. It then sends the
	// prefix in this header with later calls. The router refuses a call whose prefix is out of date.
	PrefixHeader = "miruvor-prefix"
	// KeysHeader, with the value FullKeys, asks the router to translate no key. Without it, the credentials of a
	// namespace select its database 0.
	KeysHeader = "miruvor-keys"
)

// FullKeys is the only value of [KeysHeader], and of the URL parameter "keys".
const FullKeys = "full"

// Service is an alias of the gRPC service KV. Clients use it when they select a namespace or database in a call's
// metadata. A server that would ignore the metadata does not know the alias, and so refuses the call.
const Service = "miruvor.kv.v1.PlainKV"

const kvPath, plainPath = "/miruvor.kv.v1.KV/", "/" + Service + "/"

// PlainMethod changes the service in a full gRPC method name from KV to PlainKV. PlainMethod reports false for the
// methods of other services.
func PlainMethod(fullMethod string) (plain string, isKV bool) {
	if name, ok := strings.CutPrefix(fullMethod, kvPath); ok {
		return plainPath + name, true
	}
	return fullMethod, false
}

// KVMethod changes the service in a full gRPC method name from the alias PlainKV back to KV. It returns the methods
// of other services unchanged.
func KVMethod(fullMethod string) string {
	if name, ok := strings.CutPrefix(fullMethod, plainPath); ok {
		return kvPath + name
	}
	return fullMethod
}

// Selection names the namespace and database that a gRPC or HTTP client wants to use.
type Selection struct {
	// Namespace is the name of the selected namespace. An empty name selects the client's own namespace, as set for
	// its user or token. If neither has one, it selects the root namespace.
	Namespace string
	Database  int
	// Confirmed is the key prefix that the client expects its database to have, as a quoted string. The client has
	// learned it from a router. The prefix can change, for example if the namespace is created again, and the router
	// then refuses the call. An empty value skips this check.
	Confirmed string
}

// Parse reads a Selection from the values of gRPC metadata or URL parameters. It requires a namespace, a database or
// both.
func Parse(namespace, database, confirmed []string) (Selection, error) {
	var s Selection
	switch {
	case len(namespace) > 1 || len(database) > 1 || len(confirmed) > 1:
		return s, fmt.Errorf("the namespace or the database is given %d times: give each once", max(len(namespace), len(database), len(confirmed)))
	case len(namespace)+len(database) == 0:
		return s, fmt.Errorf("the service %s needs the metadata %s or %s: check that no proxy removes it", Service, NamespaceHeader, DatabaseHeader)
	}
	if len(confirmed) == 1 {
		s.Confirmed = confirmed[0]
	}
	if len(namespace) == 1 {
		s.Namespace = namespace[0]
		if err := keyspace.CheckName(s.Namespace); err != nil {
			return s, err
		}
	}
	if len(database) == 0 {
		return s, nil
	}
	var err error
	s.Database, err = ParseDatabase(database[0])
	return s, err
}

// CheckFullKeys validates the values of [KeysHeader]. "selects" says that the call also names a namespace or a database.
func CheckFullKeys(values []string, selects bool) error {
	switch {
	case len(values) != 1 || values[0] != FullKeys:
		return fmt.Errorf("the kind of keys is %.40q: give %q once, or leave it out for plain keys", strings.Join(values, ","), FullKeys)
	case selects:
		return errors.New("full keys name their namespace and database themselves: ask for full keys, or select a namespace or database, but not both")
	}
	return nil
}

// ParseDatabase reads the number of a database.
func ParseDatabase(text string) (int, error) {
	n, err := strconv.Atoi(text)
	if err != nil || n < 0 || n >= keyspace.Databases {
		return 0, fmt.Errorf("there is no database %.20q: give a number from 0 to %d", text, keyspace.Databases-1)
	}
	return n, nil
}
