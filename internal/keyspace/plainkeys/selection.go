// Package plainkeys translates the calls of gRPC and HTTP clients that select a namespace and a database.
//
// Such a client sends and receives plain keys, which are those that a Redis client sees. The router adds
// the prefix of package keyspace to each request before it checks anything, and removes it from each
// response. Rights, quotas, stores and logs therefore see only full keys.
//
//	to change                               edit
//	how a client selects; its metadata      selection.go
//	keys of requests, responses, changes    keys.go
//	scans and range deletions               ranges.go
//	which selection a caller may make       router/internal/tenant/guard/selection.go
//
// The package has no state. It must import only the protocols and package keyspace, because the Go
// client links it.
package plainkeys

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/miruvor/miruvor/internal/keyspace"
)

// These gRPC metadata keys carry the namespace and the database that a client has selected.
const (
	NamespaceHeader = "miruvor-namespace"
	DatabaseHeader  = "miruvor-database"
	// PrefixHeader tells a client the key prefix of its selected database, in the response to an empty BatchGet. The
	// client sends the header back with later calls. The router refuses such a call if the selection now maps to a
	// different prefix.
	PrefixHeader = "miruvor-prefix"
)

// Service is an alias of the KV service for calls that select a namespace or database. Such calls must carry the
// selection in their metadata. Under the usual name, a router of release 0.4 would ignore that metadata and run the
// call in the root namespace. Such a router refuses the alias as an unknown service.
const Service = "miruvor.kv.v1.PlainKV"

const kvPath, plainPath = "/miruvor.kv.v1.KV/", "/" + Service + "/"

// PlainMethod converts the full name of a method of the KV service to the name of the same method of the PlainKV
// service. It reports false for the methods of other services.
func PlainMethod(fullMethod string) (plain string, isKV bool) {
	if name, ok := strings.CutPrefix(fullMethod, kvPath); ok {
		return plainPath + name, true
	}
	return fullMethod, false
}

// KVMethod is the reverse of PlainMethod. It returns the methods of other services unchanged.
func KVMethod(fullMethod string) string {
	if name, ok := strings.CutPrefix(fullMethod, plainPath); ok {
		return kvPath + name
	}
	return fullMethod
}

// Selection is the keyspace that a client asks for.
type Selection struct {
	// Namespace may be empty, which selects the namespace of the caller's user or token, or the root if the user or
	// token has none.
	Namespace string
	Database  int
	// Confirmed is the quoted key prefix that a router has reported to the client earlier (see PrefixHeader). It may
	// be empty.
	Confirmed string
}

// Parse reads a Selection from the values of gRPC metadata or URL parameters. Any argument may be empty, but a
// namespace or a database is required.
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

// ParseDatabase reads the number of a database.
func ParseDatabase(text string) (int, error) {
	n, err := strconv.Atoi(text)
	if err != nil || n < 0 || n >= keyspace.Databases {
		return 0, fmt.Errorf("there is no database %.20q: give a number from 0 to %d", text, keyspace.Databases-1)
	}
	return n, nil
}
