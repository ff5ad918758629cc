package resp

import (
	"net"
	"strings"

	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
)

// standaloneCommands are what clients send to learn the topology. A router answers like a single
// Redis, unless the namespace is in cluster mode (cluster.go).
func standaloneCommands() []command {
	row := func(name string, arity int, flags, categories, summary string) commands.Row {
		return commands.Row{
			Name: name, Arity: arity, Flags: flags, Categories: categories,
			Group: "cluster", Since: "3.0.0", Complexity: "O(1)", Summary: summary,
		}
	}
	return []command{
		{Row: row("cluster", -2, "", "", "Describe the routers as a cluster with one master"), local: runCluster},
		{Row: row("asking", 1, "fast", "connection", "Do nothing, because slots never migrate"), configure: runAsking},
		{Row: row("readonly", 1, "loading stale fast", "connection", "Serve reads without a redirection"), configure: setReadsAnywhere(true)},
		{Row: row("readwrite", 1, "loading stale fast", "connection", "Redirect reads to the master again"), configure: setReadsAnywhere(false)},
		{
			Row: commands.Row{
				Name: "role", Arity: 1, Flags: "noscript loading stale fast", Categories: "admin dangerous",
				Group: "server", Since: "2.8.12", Complexity: "O(1)", Summary: "Get the replication role of this port",
			},
			local: runRole,
		},
	}
}

// clusterSubcommands holds the subcommands of CLUSTER. They are not in the command table, because outside cluster
// mode every subcommand gets the same error.
var clusterSubcommands = map[string]struct {
	arity int
	run   func(*conn, *wire.Writer, [][]byte)
}{
	"info":    {2, ofTopology(topology.writeInfo)},
	"keyslot": {3, func(_ *conn, w *wire.Writer, args [][]byte) { w.Int(keySlot(args[2])) }},
	"myid":    {2, ofTopology(topology.writeID)},
	"nodes":   {2, ofTopology(topology.writeNodes)},
	"shards":  {2, ofTopology(topology.writeShards)},
	"slots":   {2, ofTopology(topology.writeSlots)},
	"help": {2, help("CLUSTER",
		"INFO", "Return the state of the cluster.",
		"KEYSLOT <key>", "Return the slot of a key.",
		"MYID", "Return the ID of this router.",
		"NODES", "List the routers as text.",
		"SHARDS", "List the routers as one shard.",
		"SLOTS", "List the routers as one range of slots.",
	)},
}

func runCluster(c *conn, w *wire.Writer, args [][]byte) {
	given := commands.Shown(args[1], 128)
	name := strings.ToLower(given)
	sub, known := clusterSubcommands[name]
	switch refusal := c.clusterRefusal(); {
	case refusal != "":
		w.Fail(refusal)
	case !known:
		w.Fail("ERR unknown subcommand '" + given + "'. Try CLUSTER HELP.")
	case len(args) != sub.arity:
		w.Fail(commands.ErrArity("cluster|" + name))
	default:
		sub.run(c, w, args)
	}
}

func runAsking(c *conn, _ [][]byte) string { return c.clusterRefusal() }

func setReadsAnywhere(on bool) func(*conn, [][]byte) string {
	return func(c *conn, _ [][]byte) string {
		refusal := c.clusterRefusal()
		c.role.readsAnywhere = on && refusal == ""
		return refusal
	}
}

func (c *conn) helloRole() string {
	if c.replicaOf() == "" {
		return "master"
	}
	return "replica"
}

func runRole(c *conn, w *wire.Writer, _ [][]byte) {
	master := c.reportRole()
	if master == "" {
		w.Array(3)
		w.Text("master")
		w.Int(0)   // replication offset
		w.Array(0) // an empty list of replicas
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
	master := c.reportRole()
	if master == "" {
		return []string{"role", "master", "connected_slaves", "0"}
	}
	host, port, _ := net.SplitHostPort(master)
	return []string{
		"role", "slave", "master_host", host, "master_port", port, "master_link_status", "up", "master_sync_in_progress", "0",
		"slave_read_only", "0", "connected_slaves", "0",
	}
}
