package resp

import (
	"net"

	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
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
				Group: "server", Since: "2.8.12", Complexity: "O(1)", Summary: "Get the replication role of this port",
			},
			local: runRole,
		},
	}
}

func (c *conn) helloRole() string {
	if replicaOf(c) == "" {
		return "master"
	}
	return "replica"
}

func runRole(c *conn, w *wire.Writer, _ [][]byte) {
	master := reportRole(c)
	if master == "" {
		w.Array(3)
		w.Text("master")
		w.Int(0)   // replication offset
		w.Array(0) // replicas
		return
	}
	host, port, _ := net.SplitHostPort(master)
	number, _ := wire.ParseInt([]byte(port))
	w.Array(5)
	w.Text("slave")
	w.Text(host)
	w.Int(number)
	w.Text("connected")
	w.Int(0) // replication offset
}

func (c *conn) infoReplication(bool) []string {
	master := reportRole(c)
	if master == "" {
		return []string{"role", "master", "connected_slaves", "0"}
	}
	host, port, _ := net.SplitHostPort(master)
	return []string{
		"role", "slave", "master_host", host, "master_port", port, "master_link_status", "up", "master_sync_in_progress", "0",
		"slave_read_only", "0", "connected_slaves", "0",
	}
}
