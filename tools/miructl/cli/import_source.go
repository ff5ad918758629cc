package cli

import (
	"errors"
	"fmt"

	"github.com/redis/go-redis/v9/logging"
	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/tools/miructl/exit"
	"github.com/miruvor/miruvor/tools/miructl/importer"
)

func newImportRedis(e *env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "redis {HOST:PORT | --rdb FILE}",
		Short: "Copy the keys of a Redis server or an RDB file",
		Long: `Copy all databases of Redis into the root or a namespace: strings, hashes, sets, sorted
sets, lists, and streams with their consumer groups, all with their expiries, and the libraries of
functions. Of a Redis Cluster, import each master with --one-node --merge. --dry-run also names the
commands that the server's clients have called, and that Miruvor lacks.

An RDB file may be gzipped, or come from a pipe. A file with a record that miructl does not know,
such as an array, needs --redis-server, and memory for all its data.` + importHelp,
		Args: cobra.MaximumNArgs(1),
	}
	run, source := newImportRun(e, cmd), addServerFlags(cmd, "source")
	var path, server string
	var database importer.Database
	cmd.Flags().StringVar(&path, "rdb", "", "read this RDB `file` instead of a server; - is standard input")
	cmd.Flags().StringVar(&server, "redis-server", "redis-server", "the `program` that loads --rdb if miructl cannot decode it")
	cmd.Flags().IntVar(&database.Number, "db", 0, "copy only the database of this `number` (default all, each under its own number)")
	cmd.Flags().IntVar(&run.Into.DB, "to-db", 0, "copy --db into the database of this `number`")
	cmd.Flags().BoolVar(&database.OneNode, "one-node", false, "copy this master of a Redis Cluster without the others")
	addNamespaceFlag(cmd, &run.Into.Namespace.Name, "copy into the namespace with this `name` (default the root)")
	for _, suffix := range serverFlagSuffixes {
		cmd.MarkFlagsMutuallyExclusive("rdb", "source"+suffix)
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		logging.Disable() // the Redis client would log the errors that it also returns
		database.Chosen = cmd.Flags().Changed("db")
		switch {
		case database.Number < 0:
			return exit.Misuse(errors.New("--db is negative: databases count from 0"))
		case run.Into.DB < 0 || run.Into.DB >= keyspace.Databases:
			return exit.Misuse(fmt.Errorf("--to-db is %d: give 0 to %d", run.Into.DB, keyspace.Databases-1))
		case cmd.Flags().Changed("to-db") && !database.Chosen:
			return exit.Misuse(errors.New("--to-db needs --db"))
		case (len(args) == 0) == (path == ""):
			return exit.Misuse(errors.New("name one source: a server as HOST:PORT, or --rdb FILE"))
		case path == "" && !isServerAddress(args[0]):
			return exit.Misuse(errors.New("give the server as HOST:PORT, or a file with --rdb" + addressHint("source")))
		}
		if err := run.FindKeyspace(cmd.Context(), &database); err != nil {
			return err
		}
		if path != "" {
			file, err := importer.OpenRDB(cmd.Context(), path, cmd.InOrStdin(), database)
			if err != nil {
				return fmt.Errorf("nothing was imported: %w", err)
			}
			file.Server = server
			return run.run(file)
		}
		connection, err := source.connection(e, cmd, args)
		if err != nil {
			return err
		}
		database.InUse = run.shortfalls.Allowed && !run.DryRun
		return run.run(importer.NewRedis(connection, database))
	}
	return cmd
}
