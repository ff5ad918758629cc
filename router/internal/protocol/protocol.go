// Package protocol describes each protocol that a router serves by one value. Other packages decide by its fields, and
// never by its name.
//
// A new protocol needs:
//
//  1. a value here, in [All], and its accounts in internal/process/memory/router.go;
//  2. a row in router/ports.go, which gives its listener a calls.Port;
//  3. a calls.Row for each of its calls;
//  4. a driver in router/protocols_drivers_test.go, so that the tests of borders, quotas, memory and audit cover it.
//
// The package has no state, and must not import another package of the router.
package protocol

import (
	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/process/memory"
)

// Protocol describes a protocol. Its values are constant, and are compared by address.
type Protocol struct {
	// Name appears in the audit log and in the list of clients. Title appears in sentences.
	Name, Title string
	Selects     Selection
	// These flags, without dashes, set the address, the limit on connections, and the namespace of the clients whose
	// credentials name none. The last may be empty.
	AddrFlag, ClientsFlag, NamespaceFlag string
	// Records returns the prefix under which a protocol stores a namespace's keys in records of its own. Grants do not name
	// them, so the rights are checked on the client's keys (calls.Row.Ranges). It is nil if each key is one record.
	Records func(namespace string) []byte
	// Memory picks the protocol's accounts.
	Memory func(memory.Accounts) Accounts
}

// Selection says how a client's keys get the prefix of a namespace.
type Selection uint8

const (
	// NoKeys is for a protocol that neither reads nor writes keys.
	NoKeys Selection = iota
	// ByRequest lets a request name its namespace and database, or have full keys. Any other request uses database 0 of
	// the namespace of its credentials.
	ByRequest
	// ByLogin takes the namespace from the credentials, or else from NamespaceFlag. The router adds the prefix to every
	// key, so a client cannot name a key of another namespace, or a record that is not its own.
	ByLogin
)

// Accounts are a protocol's parts of the router's memory.
type Accounts struct {
	Connections *budget.Account
	// Calls counts the requests of admitted calls. It is nil if the listener counts them before it decodes them.
	Calls *budget.Account
}

// The protocols.
var (
	GRPC = &Protocol{
		Name: "grpc", Title: "gRPC", Selects: ByRequest, AddrFlag: "addr", ClientsFlag: "max-clients",
		Memory: func(a memory.Accounts) Accounts { return Accounts{Connections: a.GRPCConnections} },
	}
	Redis = &Protocol{
		Name: "redis", Title: "Redis", Selects: ByLogin, AddrFlag: "redis-addr", ClientsFlag: "redis-max-clients", NamespaceFlag: "redis-namespace",
		Memory: func(a memory.Accounts) Accounts { return Accounts{Connections: a.RedisConnections} },
	}
	Sentinel = &Protocol{
		Name: "sentinel", Title: "Sentinel", AddrFlag: "sentinel-addr", ClientsFlag: Redis.ClientsFlag, NamespaceFlag: Redis.NamespaceFlag,
		Memory: func(a memory.Accounts) Accounts { return Accounts{Connections: a.SentinelConnections} },
	}
	HTTP = &Protocol{
		Name: "http", Title: "HTTP", Selects: ByRequest, AddrFlag: "http-addr", ClientsFlag: "http-max-clients",
		Memory: func(a memory.Accounts) Accounts { return Accounts{Connections: a.HTTPConnections} },
	}
	Etcd = &Protocol{
		Name: "etcd", Title: "etcd", Selects: ByLogin, AddrFlag: "etcd-addr", ClientsFlag: "etcd-max-clients", NamespaceFlag: "etcd-namespace",
		Records: keyspace.EtcdPrefix,
		Memory:  func(a memory.Accounts) Accounts { return Accounts{Connections: a.EtcdConnections, Calls: a.EtcdHeld} },
	}
	// Console shares the port of HTTP, to which it passes its requests for keys.
	Console = &Protocol{Name: "console"}
)

// All lists the protocols that have a port of their own.
var All = []*Protocol{GRPC, Redis, Sentinel, HTTP, Etcd}

// NamesWithKeys returns the names of the protocols that read and write keys.
func NamesWithKeys() (names []string) {
	for _, p := range All {
		if p.Selects != NoKeys {
			names = append(names, p.Name)
		}
	}
	return names
}
