package resp

import (
	"github.com/miruvor/miruvor/router/resp/commands"
	"github.com/miruvor/miruvor/router/resp/wire"
)

// standaloneCommands are what clients send to learn the topology. A router
// answers like a single Redis without replicas, because it serves every key.
func standaloneCommands() []command {
	disabled := func(name string, arity int, flags, categories string) command {
		return command{
			Row: commands.Row{
				Name: name, Arity: arity, Flags: flags, Categories: categories,
				Group: "cluster", Since: "3.0.0", Complexity: "O(1)", Summary: "Fail as on a Redis without cluster support",
			},
			local: func(_ *conn, w *wire.Writer, _ [][]byte) { w.Fail(errNoCluster) },
		}
	}
	return []command{
		disabled("cluster", -2, "", ""),
		disabled("asking", 1, "fast", "connection"),
		disabled("readonly", 1, "loading stale fast", "connection"),
		disabled("readwrite", 1, "loading stale fast", "connection"),
		{
			Row: commands.Row{
				Name: "role", Arity: 1, Flags: "noscript loading stale fast", Categories: "admin dangerous",
				Group: "server", Since: "2.8.12", Complexity: "O(1)", Summary: "Get the replication role, which is always master",
			},
			local: runRole,
		},
	}
}

func runRole(_ *conn, w *wire.Writer, _ [][]byte) {
	w.Array(3)
	w.Text("master")
	w.Int(0)   // replication offset
	w.Array(0) // replicas
}
