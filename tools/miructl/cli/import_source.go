package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/redis/go-redis/v9/logging"
	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/importer"
)

func newImportRedis(e *env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "redis {HOST:PORT | --rdb FILE}",
		Short: "Copy the keys of a Redis server or an RDB file",
		Long: `Copy all databases of Redis into the root or a namespace: strings, hashes, sets, sorted
sets, lists, and streams with their consumer groups, all with their expiries. Of a Redis Cluster
only the named master is read. An RDB file is read through a private redis-server,
which must be installed, and needs memory for all of the file's data.` + importHelp,
		Args: cobra.MaximumNArgs(1),
	}
	run, source := newImportRun(e, cmd), addServerFlags(cmd, "source")
	var file importer.RDB
	var database importer.Database
	cmd.Flags().StringVar(&file.Path, "rdb", "", "read this RDB `file` instead of a server")
	cmd.Flags().StringVar(&file.Program, "redis-server", "redis-server", "the `program` that loads --rdb")
	cmd.Flags().IntVar(&database.Number, "db", 0, "copy only the database of this `number` (default all, each under its own number)")
	cmd.Flags().IntVar(&run.into.DB, "to-db", 0, "copy --db into the database of this `number`")
	addNamespaceFlag(cmd, &run.into.Namespace.Name, "copy into the namespace with this `name` (default the root)")
	for _, suffix := range serverFlagSuffixes {
		cmd.MarkFlagsMutuallyExclusive("rdb", "source"+suffix)
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		logging.Disable() // the client would log the errors that it also returns
		database.Chosen = cmd.Flags().Changed("db")
		switch {
		case database.Number < 0:
			return misuse{errors.New("--db is negative: databases count from 0")}
		case run.into.DB < 0 || run.into.DB >= keyspace.Databases:
			return misuse{fmt.Errorf("--to-db is %d: give 0 to %d", run.into.DB, keyspace.Databases-1)}
		case cmd.Flags().Changed("to-db") && !database.Chosen:
			return misuse{errors.New("--to-db needs --db")}
		case (len(args) == 0) == (file.Path == ""):
			return misuse{errors.New("name one source: a server as HOST:PORT, or --rdb FILE")}
		case file.Path == "" && !isServerAddress(args[0]):
			return misuse{errors.New("give the server as HOST:PORT, or a file with --rdb" + addressHint("source"))}
		}
		if err := run.findKeyspace(&database); err != nil {
			return err
		}
		if file.Path != "" {
			file.Database, file.Timeout = database, e.timeout
			return run.run(file)
		}
		connection, err := source.connection(e, cmd, args)
		if err != nil {
			return err
		}
		return run.run(importer.NewRedis(connection, database))
	}
	return cmd
}

// findKeyspace completes the target. An import of database 0 into the root needs no placement driver.
func (r *importRun) findKeyspace(database *importer.Database) error {
	ctx := r.cmd.Context()
	checkDatabases := sync.OnceValue(func() error {
		listed, err := r.env.listNamespaces(ctx)
		if err == nil && listed.Obstacle != "" {
			return refusal{errors.New(listed.Obstacle)}
		}
		return err
	})
	database.HasDatabases = sync.OnceValue(func() bool {
		err := checkDatabases()
		if err != nil {
			warnf(r.cmd, "only database 0 can be copied: %v", err)
		}
		return err == nil
	})
	if r.into != (keyspace.Keyspace{}) {
		if err := checkDatabases(); err != nil {
			return err
		}
	}
	status, err := r.env.copiedNamespace(ctx, r.into.Namespace.Name)
	if err != nil {
		return err
	}
	r.into.Namespace = access.NamespaceOf(status.Namespace)
	database.Into = r.into
	return nil
}

// copiedNamespace looks up the namespace of an import or export. The root has no name and an empty status.
func (e *env) copiedNamespace(ctx context.Context, name string) (*pdpb.NamespaceStatus, error) {
	if name == "" {
		return &pdpb.NamespaceStatus{Namespace: &pdpb.Namespace{}}, nil
	}
	status, err := e.namespaceStatus(ctx, name)
	if err == nil && status.Namespace.Removing {
		return nil, negative{beingRemoved(status.Namespace)}
	}
	return status, err
}

func newImportEtcd(e *env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "etcd HOST:PORT[,HOST:PORT...]",
		Short: "Copy the keys of an etcd cluster",
		Long: `Copy the keys of an etcd cluster as they are at one revision. A key with a lease
expires after the lease's remaining time, because nothing renews it.` + importHelp,
		Args: cobra.ExactArgs(1),
	}
	run, source := newImportRun(e, cmd), addServerFlags(cmd, "source")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		members := strings.Split(args[0], ",")
		for i, member := range members { // etcdctl prints URLs
			addr, encrypted := strings.CutPrefix(member, "https://")
			source.encrypt = source.encrypt || encrypted
			members[i] = strings.TrimPrefix(addr, "http://")
		}
		if slices.ContainsFunc(members, func(addr string) bool { return !isServerAddress(addr) }) {
			return misuse{errors.New("give each member as HOST:PORT" + addressHint("source"))}
		}
		if source.user == "" && source.passwordFile != "" {
			return misuse{errors.New("etcd needs --source-user with a password")}
		}
		connection, err := source.connection(e, cmd, members)
		if err != nil {
			return err
		}
		return run.run(importer.NewEtcd(connection))
	}
	return cmd
}
