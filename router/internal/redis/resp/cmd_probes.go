package resp

import (
	"time"

	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
)

// probeCommands returns MODULE and LASTSAVE. GUIs and monitoring tools send these commands to ask about modules and
// RDB snapshots. A router has neither.
func probeCommands() []command {
	return []command{
		moduleCommand(),
		{
			Row: commands.Row{
				Name: "lastsave", Arity: 1, Flags: "loading stale fast", Categories: "admin dangerous", Tips: "nondeterministic_output",
				Group: "server", Since: "1.0.0", Complexity: "O(1)", Summary: "Get the current Unix time, because stores write continuously",
			},
			local: runLastSave,
		},
	}
}

// runLastSave serves LASTSAVE, and replies with the current time. Stores write continuously, so there is no last save
// to report. A fixed time would make monitoring tools warn that saving has stopped.
func runLastSave(_ *conn, w *wire.Writer, _ [][]byte) { w.Int(time.Now().Unix()) }

func moduleCommand() command {
	subs := []command{
		{
			Row: commands.Row{
				Name: "module|list", Arity: 2, Flags: "admin noscript", Categories: "admin dangerous", Tips: "nondeterministic_output_order",
				Group: "server", Since: "4.0.0", Complexity: "O(1)", Summary: "Get an empty list",
			},
			anyUser: true, unaudited: changesNothing,
			local: func(_ *conn, w *wire.Writer, _ [][]byte) { w.Array(0) },
		},
		{
			Row: commands.Row{
				Name: "module|help", Arity: 2, Flags: "loading stale",
				Group: "server", Since: "5.0.0", Complexity: "O(1)", Summary: "List the subcommands",
			},
			local: help("MODULE", "LIST", "Get an empty list. Modules are not supported."),
		},
	}
	return command{
		Row: commands.Row{
			Name: "module", Arity: -2, Group: "server", Since: "4.0.0", Complexity: "Depends on subcommand.", Summary: "List the modules",
		},
		subs: subs,
	}
}
