package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/redis/go-redis/v9/logging"
	"github.com/schollz/progressbar/v3"
	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
	"github.com/miruvor/miruvor/tools/miructl/bulk/kvtext"
	"github.com/miruvor/miruvor/tools/miructl/importer"
)

// compareInflight is the default of an import's --inflight.
const compareInflight = 256

// compareRun is one run of import compare.
type compareRun struct {
	env *env
	cmd *cobra.Command

	namespace, keysPath, differencesPath string
	repair, yes                          bool
	show                                 int
}

func newImportCompare(e *env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "compare HOST:PORT [--namespace NAME]",
		Short: "Compare a Redis server with its copy in a namespace, and repair the copy",
		Long: `Compare all databases of a Redis server with their copy in a namespace, such as one
that RedisShake keeps up to date: keys, values, expiries and consumer groups.
Expiries may differ by 5 s. Redis is only read. This also checks an export, but
--repair always changes the namespace.

While Redis is written, keys that change often may be reported too. Save the list with
--differences-file, stop the writers and the replication, and then give it to
--keys-file with --repair. That compares only those keys, and corrects the wrong ones.

Exit code 6: keys differ, or a repair finds Redis written to, restarted or empty.`,
		Args: cobra.ExactArgs(1),
	}
	r, source, flags := &compareRun{env: e, cmd: cmd}, addServerFlags(cmd, "source"), cmd.Flags()
	addNamespaceFlag(cmd, &r.namespace, "the `name` of the namespace that holds the copy (default the root)")
	flags.StringVar(&r.differencesPath, "differences-file", "", "list the keys that differ in this `file`")
	flags.StringVar(&r.keysPath, "keys-file", "", "compare only the keys in this `file`, which --differences-file has written")
	flags.BoolVar(&r.repair, "repair", false, "copy the keys that differ again, and delete those that Redis lacks")
	flags.BoolVar(&r.yes, "yes", false, "do not ask before a repair")
	flags.IntVar(&r.show, "show", 10, "differences to print")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		logging.Disable() // the client would log the errors that it also returns
		if err := r.validate(args[0]); err != nil {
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

func (r *compareRun) validate(addr string) error {
	if !isServerAddress(addr) {
		return misuse{errors.New("give the server as HOST:PORT" + addressHint("source"))}
	}
	if r.repair && r.namespace == "" {
		return misuse{errors.New("--repair needs --namespace, because in the root it could delete the keys of other applications")}
	}
	for name, path := range map[string]string{"keys-file": r.keysPath, "differences-file": r.differencesPath} {
		if path == "" && r.cmd.Flags().Changed(name) {
			return misuse{fmt.Errorf("--%s is empty: name a file, or leave it out", name)}
		}
	}
	return nil
}

func (r *compareRun) run(source *importer.Redis) error {
	defer source.Close()
	keys, listedPair, err := readKeyList(r.keysPath)
	if err != nil {
		return err
	}
	list, err := createKeyList(r.differencesPath)
	if err != nil {
		return err
	}
	defer list.discard()
	status, err := r.env.copiedNamespace(r.cmd.Context(), r.namespace)
	if err != nil {
		return err
	}
	return r.env.withKV(r.cmd.Context(), func(ctx context.Context, kv *client.Client) error {
		target := importer.Target{Cluster: kv, Options: bulk.Options{Inflight: compareInflight, Timeout: r.env.timeout}}
		mirror, err := importer.OpenMirror(ctx, source, target, access.NamespaceOf(status.Namespace))
		if errors.Is(err, importer.ErrUnreachable) {
			return unreachable{err}
		}
		if err != nil {
			return err
		}
		pair := describePair(mirror.RunID(), status.Namespace.Id)
		if listedPair != "" && listedPair != pair {
			return negative{errors.New("--keys-file is of another Redis server or namespace, or Redis has restarted since: " +
				"check that Redis has its data, and compare without that flag")}
		}
		found, err := r.compare(ctx, mirror, keys)
		if err != nil {
			return err
		}
		view := compareView{Compared: mirror.Compared.Load()}
		if r.repair {
			if err := r.confirmRepair(ctx, mirror, found, viewNamespace(status)); err != nil {
				return err
			}
			left, err := repairCopy(ctx, mirror, source, found)
			if err != nil {
				return err
			}
			view.Repaired, view.Deleted = len(found)-len(left), max(0, countSurplus(found)-countSurplus(left))
			found = left
		}
		if err := list.save(pair, found); err != nil {
			return err
		}
		return r.finish(view, found)
	})
}

func (r *compareRun) compare(ctx context.Context, mirror *importer.Mirror, keys []importer.Key) (found []importer.Mismatch, err error) {
	finish := draw(r.cmd.ErrOrStderr(), -1, mirror.Compared.Load, append(slices.Clone(inKeys), progressbar.OptionSetDescription("comparing"))...)
	defer finish()
	if r.keysPath == "" {
		found, err = mirror.CompareAll(ctx)
	} else {
		found, err = mirror.Compare(ctx, keys)
	}
	switch {
	case errors.Is(err, importer.ErrTooManyMismatches):
		return nil, negative{err}
	case err != nil:
		return nil, fmt.Errorf("the comparison stopped: %w", causeOfStop(ctx, err))
	}
	return found, nil
}

// confirmRepair asks unless there is nothing to repair. With --yes it still warns of a namespace that is written.
func (r *compareRun) confirmRepair(ctx context.Context, mirror *importer.Mirror, found []importer.Mismatch, copied namespaceView) error {
	err := mirror.CheckSource(ctx, found)
	switch {
	case errors.Is(err, importer.ErrDoubtfulSource):
		return negative{err}
	case err != nil || len(found) == 0:
		return err
	case !r.yes:
		return confirmRisk(r.cmd, describeRepair(found, copied), r.namespace)
	case copied.Writes > 0:
		warnf(r.cmd, "%s", describeRepair(found, copied))
	}
	return nil
}

func describeRepair(found []importer.Mismatch, copied namespaceView) string {
	surplus := countSurplus(found)
	text := fmt.Sprintf("This copies %s from Redis and deletes %s in namespace %s, also if an application has written them there.",
		plural.Of(len(found)-surplus, "key"), plural.Of(surplus, "key"), copied.Name)
	if copied.Writes > 0 {
		text += fmt.Sprintf(" IT IS IN USE, or was until a moment ago: %s writes/s.", fineRate(copied.Writes))
	}
	return text
}

func countSurplus(found []importer.Mismatch) (count int) {
	for _, m := range found {
		if m.IsSurplus() {
			count++
		}
	}
	return count
}

// repairCopy returns the mismatches that remain. It fails if Redis is still written, because the copy
// then lacks those writes.
func repairCopy(ctx context.Context, mirror *importer.Mirror, source *importer.Redis, found []importer.Mismatch) ([]importer.Mismatch, error) {
	if err := checkUnchanged(ctx, source, "nothing was repaired"); err != nil {
		return nil, err
	}
	left, err := mirror.Repair(ctx, found)
	if errors.Is(err, importer.ErrDoubtfulSource) {
		return nil, negative{err}
	}
	if err != nil {
		return nil, fmt.Errorf("the repair stopped, so run it again: %w", causeOfStop(ctx, err))
	}
	return left, checkUnchanged(ctx, source, "the copy may be incomplete")
}

func checkUnchanged(ctx context.Context, source *importer.Redis, consequence string) error {
	changed, err := source.Changed(ctx)
	if changed {
		return negative{fmt.Errorf("%s, because Redis is still written to: stop its writers, and repair again without --keys-file", consequence)}
	}
	return err
}

func (r *compareRun) finish(view compareView, found []importer.Mismatch) error {
	view.Differences = len(found)
	for _, m := range found[:min(len(found), max(0, r.show))] {
		view.Shown = append(view.Shown, mismatchView{m.Database, kvtext.Escape([]byte(m.Name)), m.Problem})
	}
	if err := r.env.show(r.cmd, view, view.show); err != nil {
		return err
	}
	if view.Differences > 0 {
		return negative{errors.New(plural.Of(view.Differences, "difference"))}
	}
	return nil
}

type compareView struct {
	Compared    int64          `json:"compared"`
	Repaired    int            `json:"repaired"`
	Deleted     int            `json:"deleted"` // of the repaired keys
	Differences int            `json:"differences"`
	Shown       []mismatchView `json:"shown,omitempty"`
}

type mismatchView struct {
	Database int    `json:"database"`
	Key      string `json:"key"`
	Problem  string `json:"problem"`
}

func (v compareView) show(out io.Writer) {
	fmt.Fprintf(out, "compared %s", plural.Of(v.Compared, "key"))
	if v.Repaired > 0 {
		fmt.Fprintf(out, ", repaired %d (copied %d, deleted %d)", v.Repaired, v.Repaired-v.Deleted, v.Deleted)
	}
	fmt.Fprintf(out, ": %s\n", plural.Of(v.Differences, "difference"))
	for _, m := range v.Shown {
		fmt.Fprintf(out, "database %d: %s %s\n", m.Database, shorten(m.Key), m.Problem)
	}
	if more := v.Differences - len(v.Shown); more > 0 {
		fmt.Fprintf(out, "and %d more\n", more)
	}
}
