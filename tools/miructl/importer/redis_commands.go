package importer

import (
	"cmp"
	_ "embed"
	"slices"
	"strings"

	"github.com/miruvor/miruvor/tools/miructl/bulk/kvtext"
)

// servedCommands has a line for each command and subcommand that routers serve. miructl does not link the router, so
// `make reference` generates the file from the router's table, and a test there keeps it current.
//
//go:embed redis_commands.txt
var servedCommands string

// replicationCommands are sent by replicas, Sentinels and the other nodes of a Redis Cluster, and not by applications.
var replicationCommands = []string{"psync", "sync", "replconf", "replicaof", "slaveof", "failover", "restore-asking", "cluster|syncslots"}

// AbsentCommand is a command that the clients of a Redis server have called, and that Miruvor lacks.
type AbsentCommand struct {
	Name  string `json:"name"` // such as "CLIENT PAUSE"
	Calls int64  `json:"calls"`
}

// noteAbsentCommands looks at the commands that the server has run since its start. The keys can be copied without
// that, so a failure is only a warning.
func (r *Redis) noteAbsentCommands(to *Dataset) {
	to.AbsentCommands = absentCommands(r.calls)
	switch {
	case len(r.calls) == 0:
		to.warn("cannot tell whether the source's clients use commands that Miruvor lacks: it does not answer INFO commandstats")
	case r.info["role"] == "slave":
		to.warn("the source is a replica: only a dry run on its master shows whether the application uses commands that Miruvor lacks")
	}
}

// absentCommands puts the most frequent command first.
func absentCommands(all map[string]int64) (absent []AbsentCommand) {
	served := strings.Fields(servedCommands)
	for name, calls := range all {
		if !slices.Contains(served, name) && !slices.Contains(replicationCommands, name) {
			absent = append(absent, AbsentCommand{kvtext.Escape([]byte(strings.ToUpper(strings.ReplaceAll(name, "|", " ")))), calls})
		}
	}
	slices.SortFunc(absent, func(a, b AbsentCommand) int {
		return cmp.Or(cmp.Compare(b.Calls, a.Calls), cmp.Compare(a.Name, b.Name))
	})
	return absent
}
