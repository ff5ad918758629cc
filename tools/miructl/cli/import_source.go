package cli

import (
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/redis/go-redis/v9/logging"
	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/importer"
	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/net/address"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/tools/internal/login"
)

// sourceAddressHint ends an error that does not repeat the address, which may hold a password.
const sourceAddressHint = "; credentials go in --source-user and --source-password-file, and --source-tls encrypts"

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
	run, source := newImportRun(e, cmd), addSourceFlags(cmd)
	var file importer.RDB
	var database importer.Database
	cmd.Flags().StringVar(&file.Path, "rdb", "", "read this RDB `file` instead of a server")
	cmd.Flags().StringVar(&file.Program, "redis-server", "redis-server", "the `program` that loads --rdb")
	cmd.Flags().IntVar(&database.Number, "db", 0, "copy only the database of this `number` (default all, each under its own number)")
	cmd.Flags().IntVar(&run.into.DB, "to-db", 0, "copy --db into the database of this `number`")
	addNamespaceFlag(cmd, &run.into.Namespace.Name, "copy into the namespace with this `name` (default the root)")
	for _, name := range sourceFlagNames {
		cmd.MarkFlagsMutuallyExclusive("rdb", name)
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
		case file.Path == "" && !isSourceAddress(args[0]):
			return misuse{errors.New("give the server as HOST:PORT, or a file with --rdb" + sourceAddressHint)}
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
	if !r.into.Namespace.IsRoot() {
		status, err := r.env.namespaceStatus(ctx, r.into.Namespace.Name)
		if err != nil {
			return err
		}
		if status.Namespace.Removing {
			return negative{beingRemoved(status.Namespace)}
		}
		r.into.Namespace = access.NamespaceOf(status.Namespace)
	}
	database.Into = r.into
	return nil
}

func newImportEtcd(e *env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "etcd HOST:PORT[,HOST:PORT...]",
		Short: "Copy the keys of an etcd cluster",
		Long: `Copy the keys of an etcd cluster as they are at one revision. A key with a lease
expires after the lease's remaining time, because nothing renews it.` + importHelp,
		Args: cobra.ExactArgs(1),
	}
	run, source := newImportRun(e, cmd), addSourceFlags(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		members := strings.Split(args[0], ",")
		for i, member := range members { // etcdctl prints URLs
			addr, encrypted := strings.CutPrefix(member, "https://")
			source.encrypt = source.encrypt || encrypted
			members[i] = strings.TrimPrefix(addr, "http://")
		}
		if slices.ContainsFunc(members, func(addr string) bool { return !isSourceAddress(addr) }) {
			return misuse{errors.New("give each member as HOST:PORT" + sourceAddressHint)}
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

func isSourceAddress(addr string) bool {
	return address.Dial(addr) == nil && !strings.ContainsAny(addr, "@/") && !strings.HasPrefix(addr, ":")
}

// sourceFlags say how to log in to a source. The cluster's credentials are never sent there.
type sourceFlags struct {
	user, passwordFile string
	encrypt            bool
	tls                tlsconfig.Files
}

var sourceFlagNames = []string{"source-user", "source-password-file", "source-tls", "source-tls-ca", "source-tls-cert", "source-tls-key"}

func addSourceFlags(cmd *cobra.Command) *sourceFlags {
	s, flags := &sourceFlags{}, cmd.Flags()
	flags.StringVar(&s.user, "source-user", "", "the `name` of a user of the source")
	flags.StringVar(&s.passwordFile, "source-password-file", "", "`file` with the source's password (default with --source-user: prompt)")
	flags.BoolVar(&s.encrypt, "source-tls", false, "connect to the source with TLS; the other --source-tls flags imply it")
	flags.StringVar(&s.tls.CA, "source-tls-ca", "", "PEM `file` of the CAs that sign the source's certificate (default: the system's)")
	flags.StringVar(&s.tls.Cert, "source-tls-cert", "", "PEM `file` of the client's certificate for the source")
	flags.StringVar(&s.tls.Key, "source-tls-key", "", "PEM `file` of its key")
	cmd.MarkFlagsRequiredTogether("source-tls-cert", "source-tls-key")
	return s
}

func (s *sourceFlags) connection(e *env, cmd *cobra.Command, addrs []string) (c importer.Connection, err error) {
	c = importer.Connection{Addrs: addrs, User: s.user, Timeout: e.timeout}
	if c.TLS, err = s.tls.ClientConfig(); err != nil {
		return c, fmt.Errorf("the --source-tls flags: %w", err)
	}
	if c.TLS == nil && s.encrypt {
		c.TLS = &tls.Config{MinVersion: tls.VersionTLS12}
	}
	switch {
	case s.passwordFile != "":
		c.Password, err = access.ReadSecretFile(s.passwordFile)
	case s.user != "":
		c.Password, err = promptOf(cmd).Ask(cmd.Context(), "Password of "+s.user+" at the source")
	}
	if errors.Is(err, login.ErrNoTerminal) {
		err = misuse{fmt.Errorf("%w: use --source-password-file", err)}
	}
	return c, err
}
