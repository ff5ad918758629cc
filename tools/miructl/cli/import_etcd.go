package cli

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/tools/miructl/bulk/kvtext"
	"github.com/miruvor/miruvor/tools/miructl/etcdmove"
	"github.com/miruvor/miruvor/tools/miructl/exit"
	"github.com/miruvor/miruvor/tools/miructl/importer"
)

func newImportEtcd(e *env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "etcd {HOST:PORT[,HOST:PORT...] | --snapshot-file FILE} [--namespace NAME]",
		Short: "Copy the keys of an etcd cluster or snapshot",
		Long: `Copy the keys of an etcd as they are at one revision.

With --namespace, the target is an etcd from "miructl namespace create NAME --etcd". Keys
keep their revisions, versions and leases, and each lease gets its whole TTL again. History
and users are not copied. The namespace must be empty unless --replace is given, and refuses
its clients until it is complete. Repeat the command after an interruption, and check the
result with "miructl import compare". A snapshot file may come from a pipe, and may be packed
with gzip, zstd, bzip2, zip or tar.

Without --namespace, the keys become plain keys of the root. A key with a lease expires
after the lease's remaining time, because nothing renews it. The rest describes this case.` + importHelp,
		Args: cobra.MaximumNArgs(1),
	}
	plain, source := newImportRun(e, cmd), addEtcdSource(cmd, addServerFlags(cmd, "source"))
	whole := &etcdmove.Import{Cluster: &e.Cluster, Terminal: dialog{cmd}}
	addNamespaceFlag(cmd, &whole.Namespace, "fill the etcd in the namespace with this `name`")
	cmd.Flags().BoolVar(&whole.Replace, "replace", false, "allow a --namespace that is not empty, and delete all that it has")
	cmd.Flags().BoolVar(&whole.IgnoreFreeSpace, "ignore-free-space", false, "fill --namespace although the keys may not fit on the disks")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := source.check(cmd, args); err != nil {
			return err
		}
		if whole.Namespace == "" {
			if err := refuseFlags(cmd, "needs --namespace", "snapshot-file", "replace", "ignore-free-space"); err != nil {
				return err
			}
			members, err := source.members(e, cmd, args[0])
			if err != nil {
				return err
			}
			return plain.run(members)
		}
		err := refuseFlags(cmd, "does not apply with --namespace, which takes a whole etcd; see --replace",
			"prefix", "merge", "overwrite", "accept-omissions", "omissions-file", "inflight", "show")
		if err != nil {
			return err
		}
		whole.DryRun, whole.Confirmed, whole.Patience = plain.DryRun, plain.Confirmed, plain.Options.Patience
		whole.Shortfalls = *plain.shortfalls
		return source.use(e, cmd, args, func(from etcdmove.Source) error {
			moved, err := whole.Run(cmd.Context(), from)
			if err != nil {
				return err
			}
			if err := e.show(cmd, moved, func(out io.Writer) { showMoved(out, moved, "namespace "+whole.Namespace+" serves them") }); err != nil {
				return err
			}
			return moved.Check()
		})
	}
	return cmd
}

// refuseFlags fails if any of the flags was given.
func refuseFlags(cmd *cobra.Command, why string, names ...string) error {
	if i := slices.IndexFunc(names, cmd.Flags().Changed); i >= 0 {
		return exit.Misuse(fmt.Errorf("--%s %s", names[i], why))
	}
	return nil
}

func showMoved(out io.Writer, v etcdmove.Moved, outcome string) {
	fmt.Fprintf(out, "read %s (%s) and %s, at revision %d\n", plural.Of(v.Keys, "key"), bytesText(uint64(v.Bytes)), plural.Of(v.Leases, "lease"), v.Revision)
	if v.DryRun {
		fmt.Fprintln(out, "dry run: nothing was written")
		return
	}
	fmt.Fprintf(out, "%s, from revision %d\n", outcome, v.NewRevision)
}

// etcdSource holds the flags that name an etcd outside the cluster.
type etcdSource struct {
	server *serverFlags
	path   string
}

func addEtcdSource(cmd *cobra.Command, server *serverFlags) *etcdSource {
	s := &etcdSource{server: server}
	cmd.Flags().StringVar(&s.path, "snapshot-file", "", "read this `file` from etcdctl snapshot save instead of a server; - is standard input")
	for _, suffix := range serverFlagSuffixes {
		cmd.MarkFlagsMutuallyExclusive("snapshot-file", "source"+suffix)
	}
	return s
}

func (s *etcdSource) check(cmd *cobra.Command, args []string) error {
	if s.path == "" && cmd.Flags().Changed("snapshot-file") {
		return exit.Misuse(errors.New("--snapshot-file is empty: name a file, or leave it out"))
	}
	if (len(args) == 0) == (s.path == "") {
		return exit.Misuse(errors.New("name one source: a server as HOST:PORT, or an etcd's --snapshot-file FILE"))
	}
	return nil
}

func (s *etcdSource) use(e *env, cmd *cobra.Command, args []string, do func(etcdmove.Source) error) error {
	if s.path != "" {
		return do(etcdmove.File{Path: s.path, Stdin: cmd.InOrStdin()})
	}
	members, err := s.members(e, cmd, args[0])
	if err != nil {
		return err
	}
	defer members.Close()
	return do(etcdmove.Members{Etcd: members})
}

func (s *etcdSource) members(e *env, cmd *cobra.Command, list string) (*importer.Etcd, error) {
	members := strings.Split(list, ",")
	for i, member := range members { // Accept URLs too, because etcdctl prints the members in that form.
		addr, encrypted := strings.CutPrefix(member, "https://")
		s.server.encrypt = s.server.encrypt || encrypted
		members[i] = strings.TrimPrefix(addr, "http://")
	}
	if slices.ContainsFunc(members, func(addr string) bool { return !isServerAddress(addr) }) {
		return nil, exit.Misuse(errors.New("give each member as HOST:PORT, or a file with --snapshot-file" + addressHint("source")))
	}
	if s.server.user == "" && s.server.passwordFile != "" {
		return nil, exit.Misuse(errors.New("etcd needs --source-user with a password"))
	}
	connection, err := s.server.connection(e, cmd, members)
	return importer.NewEtcd(connection), err
}

// isOfEtcd reports whether `import compare` is about an etcd. If the namespace cannot be looked up, the comparison with
// Redis says so, unless the source can only be an etcd.
func (r *compareRun) isOfEtcd(source *etcdSource, args []string) bool {
	if source.path != "" || r.Namespace == "" {
		return source.path != ""
	}
	status, err := r.env.NamespaceStatus(r.cmd.Context(), r.Namespace)
	if err != nil {
		return strings.HasPrefix(args[0], "http://") || strings.HasPrefix(args[0], "https://") || strings.Contains(args[0], ",")
	}
	return status.Namespace.Etcd
}

func (r *compareRun) runOnEtcd(source *etcdSource, args []string) error {
	if r.Namespace == "" {
		return exit.Misuse(errors.New("--snapshot-file needs --namespace"))
	}
	if err := refuseFlags(r.cmd, "is only for Redis; to repair an etcd, import it again with --replace", "repair", "keys-file", "differences-file"); err != nil {
		return err
	}
	return source.use(r.env, r.cmd, args, func(from etcdmove.Source) error {
		compare := etcdmove.Compare{Cluster: r.Cluster, Terminal: r.Terminal, Namespace: r.Namespace, Show: r.show}
		found, err := compare.Run(r.cmd.Context(), from)
		if err != nil {
			return err
		}
		if err := r.env.show(r.cmd, found, comparedEtcdView(found).show); err != nil {
			return err
		}
		if found.Differences > 0 {
			return exit.Negative(errors.New(plural.Of(found.Differences, "difference")))
		}
		return nil
	})
}

type comparedEtcdView etcdmove.Compared

func (v comparedEtcdView) show(out io.Writer) {
	fmt.Fprintf(out, "compared %s and %s: %s\n", plural.Of(v.Keys, "key"), plural.Of(v.Leases, "lease"), plural.Of(v.Differences, "difference"))
	if v.EndedLeases > 0 {
		fmt.Fprintf(out, "not counted: %s with %s that only one side has, as after an expiry\n", plural.Of(v.EndedLeases, "lease"), plural.Of(v.EndedKeys, "key"))
	}
	for _, d := range v.Shown {
		if d.Lease != "" {
			fmt.Fprintf(out, "lease %s %s\n", d.Lease, d.Problem)
			continue
		}
		fmt.Fprintf(out, "%s %s\n", kvtext.Shorten(d.Key), d.Problem)
	}
	if more := v.Differences - int64(len(v.Shown)); more > 0 {
		fmt.Fprintf(out, "and %d more\n", more)
	}
}
