package importer

import (
	"cmp"
	"context"
	_ "embed"
	"fmt"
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

// noteAbsentCommands reads which commands the server has run since its start. The keys can be copied without that, so
// a failure is only a warning.
func (r *Redis) noteAbsentCommands(ctx context.Context, to *Dataset) {
	stats, err := ParseInfo(r.client.Info(ctx, "commandstats"))
	to.AbsentCommands = absentCommands(stats)
	switch {
	case err != nil:
		to.warn(fmt.Sprintf("cannot tell whether the source's clients use commands that Miruvor lacks: %v", r.connection.Hide(err)))
	case len(stats) == 0:
		to.warn("cannot tell whether the source's clients use commands that Miruvor lacks: its INFO commandstats is empty")
	case r.info["role"] == "slave":
		to.warn("the source is a replica: only a dry run on its master shows whether the application uses commands that Miruvor lacks")
	}
}

// absentCommands picks from the fields of INFO commandstats. The most frequent command comes first.
func absentCommands(stats map[string]string) (absent []AbsentCommand) {
	served := strings.Fields(servedCommands)
	for field, counters := range stats {
		name, isCommand := strings.CutPrefix(strings.ToLower(field), "cmdstat_")
		var calls int64
		_, _ = fmt.Sscanf(counters, "calls=%d", &calls) // a command that the server has only rejected has none
		if isCommand && calls > 0 && !slices.Contains(served, name) && !slices.Contains(replicationCommands, name) {
			absent = append(absent, AbsentCommand{kvtext.Escape([]byte(strings.ToUpper(strings.ReplaceAll(name, "|", " ")))), calls})
		}
	}
	slices.SortFunc(absent, func(a, b AbsentCommand) int {
		return cmp.Or(cmp.Compare(b.Calls, a.Calls), cmp.Compare(a.Name, b.Name))
	})
	return absent
}
