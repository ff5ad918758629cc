package guard

import "github.com/miruvor/miruvor/internal/keyspace"

// DescribeLibraries names a namespace's libraries of functions for errors and the audit log.
func DescribeLibraries(n keyspace.Namespace) string {
	if n.IsRoot() {
		return "the libraries of the root"
	}
	return "the libraries of namespace " + n.Name
}
