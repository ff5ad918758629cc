package cli

import (
	"errors"
	"fmt"
	"io"

	"github.com/redis/go-redis/v9/logging"
	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/bulk/kvtext"
	"github.com/miruvor/miruvor/tools/miructl/exit"
	"github.com/miruvor/miruvor/tools/miructl/importer"
)

// compareRun holds the flags of the command `import compare`.
type compareRun struct {
	importer.MirrorCheck

	env  *env
	cmd  *cobra.Command
	yes  bool
	show int
}

func newImportCompare(e *env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "compare {HOST:PORT | --snapshot-file FILE} [--namespace NAME]",
		Short: "Compare Redis or etcd with its copy in a namespace, and repair a copy of Redis",
		Long: `Compare all databases of a Redis server with their copy in a namespace, such as one
that RedisShake keeps up to date: keys, values, expiries, consumer groups and libraries
of functions. Expiries may differ by 5 s. Redis is only read. This also checks an
export, but --repair always changes the namespace.

While Redis is written, keys that change often may be reported too. Save the list with
--differences-file, stop the writers and the replication, and then give it to
--keys-file with --repair. That compares only those keys and the libraries, and corrects
the wrong ones.

If the namespace is an etcd, name etcd's members or a snapshot file instead. That compares
keys, values, revisions, versions and leases, and repairs nothing.

Exit code 6: there are differences, or a repair finds Redis written to, restarted or empty.
Exit code 7: no difference was found, but Redis has changed meanwhile.`,
		Args: cobra.MaximumNArgs(1),
	}
	r, source, flags := &compareRun{env: e, cmd: cmd}, addServerFlags(cmd, "source"), cmd.Flags()
	r.Cluster, r.Terminal, r.ConfirmRepair = &e.Cluster, dialog{cmd}, r.askBeforeRepair
	addNamespaceFlag(cmd, &r.Namespace, "the `name` of the namespace that holds the copy (default the root)")
	flags.StringVar(&r.DifferencesFile, "differences-file", "", "list the keys that differ in this `file`")
	flags.StringVar(&r.KeysFile, "keys-file", "", "compare only the keys in this `file`, which --differences-file has written")
	flags.BoolVar(&r.Repair, "repair", false, "copy the keys that differ again, and delete those that Redis lacks")
	flags.BoolVar(&r.yes, "yes", false, "do not ask before a repair")
	flags.IntVar(&r.show, "show", 10, "differences to print")
	etcd := addEtcdSource(cmd, source)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := etcd.check(cmd, args); err != nil {
			return err
		}
		if r.isOfEtcd(etcd, args) {
			return r.runOnEtcd(etcd, args)
		}
		// Turn off the Redis client library's log, which would only repeat the errors that the library returns.
		logging.Disable()
		if err := r.checkArguments(args[0]); err != nil {
			return err
		}
		connection, err := source.connection(e, cmd, args)
		if err != nil {
			return err
		}
		return r.run(importer.NewRedis(connection, importer.Database{}))
	}
	return cmd
}

func (r *compareRun) checkArguments(addr string) error {
	if !isServerAddress(addr) {
		return exit.Misuse(errors.New("give the server as HOST:PORT" + addressHint("source")))
	}
	if err := r.Validate(); err != nil {
		return err
	}
	for name, path := range map[string]string{"keys-file": r.KeysFile, "differences-file": r.DifferencesFile} {
		if path == "" && r.cmd.Flags().Changed(name) {
			return exit.Misuse(fmt.Errorf("--%s is empty: name a file, or leave it out", name))
		}
	}
	return nil
}

// askBeforeRepair asks the user for confirmation before the differing keys in the cluster are changed to match Redis.
// With --yes it does not ask, but still warns if clients are writing to the namespace.
func (r *compareRun) askBeforeRepair(found []importer.Mismatch, status *pdpb.NamespaceStatus) error {
	copied := viewNamespace(status)
	if !r.yes {
		return confirmRisk(r.cmd, describeRepair(found, copied), r.Namespace)
	}
	if copied.Writes > 0 {
		warnf(r.cmd, "%s", describeRepair(found, copied))
	}
	return nil
}

func describeRepair(found []importer.Mismatch, copied namespaceView) string {
	keys, libraries := importer.SplitMismatches(found)
	surplus := importer.CountSurplus(keys)
	text := fmt.Sprintf("This copies %s from Redis and deletes %s in namespace %s, also if an application has written them there.",
		plural.Of(len(keys)-surplus, "key"), plural.Of(surplus, "key"), copied.Name)
	if deleted := importer.CountSurplus(libraries); len(libraries) > 0 {
		text += fmt.Sprintf(" Of the libraries of functions, it copies %d and deletes %d.", len(libraries)-deleted, deleted)
	}
	if copied.Writes > 0 {
		text += fmt.Sprintf(" IT IS IN USE, or was until a moment ago: %s writes/s.", fineRate(copied.Writes))
	}
	return text
}

func (r *compareRun) run(source *importer.Redis) error {
	defer source.Close()
	result, err := r.Run(r.cmd.Context(), source)
	if err != nil {
		return err
	}
	found := result.Mismatches
	view := compareView{
		Compared: result.Compared, Repaired: result.Repaired, Deleted: result.Deleted, Differences: len(found), SourceChanged: result.SourceChanged,
	}
	view.Shown, view.BeforeRepair = r.viewMismatches(found), r.viewMismatches(result.Attempted)
	if err := r.env.show(r.cmd, view, view.show); err != nil {
		return err
	}
	return result.Check()
}

func (r *compareRun) viewMismatches(found []importer.Mismatch) (shown []mismatchView) {
	for _, m := range found[:min(len(found), max(0, r.show))] {
		shown = append(shown, mismatchView{m.Database, kvtext.Escape([]byte(m.Name)), kvtext.Escape([]byte(m.Library)), m.Problem})
	}
	return shown
}

type compareView struct {
	Compared int64 `json:"compared"`
	Repaired int   `json:"repaired"`
	// Deleted counts the keys that the repair deleted because Redis lacks them. Repaired includes these keys.
	Deleted       int            `json:"deleted"`
	Differences   int            `json:"differences"`
	Shown         []mismatchView `json:"shown,omitempty"`
	SourceChanged bool           `json:"source_changed"`
	// BeforeRepair has the first differences that a repair has found.
	BeforeRepair []mismatchView `json:"before_repair,omitempty"`
}

type mismatchView struct {
	Database int    `json:"database"`
	Key      string `json:"key"`
	// Library is set in place of Database and Key for a library of functions.
	Library string `json:"library,omitempty"`
	Problem string `json:"problem"`
}

func (m mismatchView) String() string {
	if m.Library != "" {
		return fmt.Sprintf("library %s %s", kvtext.Shorten(m.Library), m.Problem)
	}
	return fmt.Sprintf("database %d: %s %s", m.Database, kvtext.Shorten(m.Key), m.Problem)
}

func (v compareView) show(out io.Writer) {
	for _, m := range v.BeforeRepair {
		fmt.Fprintln(out, "before the repair,", m)
	}
	fmt.Fprintf(out, "compared %s", plural.Of(v.Compared, "key"))
	if v.Repaired > 0 {
		fmt.Fprintf(out, ", repaired %d (copied %d, deleted %d)", v.Repaired, v.Repaired-v.Deleted, v.Deleted)
	}
	fmt.Fprintf(out, ": %s\n", verdictText(v.Differences, v.SourceChanged))
	for _, m := range v.Shown {
		fmt.Fprintln(out, m)
	}
	if more := v.Differences - len(v.Shown); more > 0 {
		fmt.Fprintf(out, "and %d more\n", more)
	}
}
