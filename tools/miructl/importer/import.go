package importer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/shard/rdb"
	"github.com/miruvor/miruvor/tools/miructl/admin"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
	"github.com/miruvor/miruvor/tools/miructl/bulk/kvtext"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// Import copies the keys of an external source, such as Redis or etcd, into the cluster. It holds the options and the
// result of one run.
type Import struct {
	Cluster  *admin.Cluster
	Terminal admin.Terminal

	CopyOptions
	// Prefix limits the import to the keys with this prefix.
	Prefix  string
	Options bulk.Options
	// Into is the destination: a namespace, and a database in it. It receives the Redis database that --db selects,
	// by default 0. Any other imported databases go to the same namespace, and keep their numbers.
	Into keyspace.Keyspace
	// Shortfalls collects that the source has changed.
	Shortfalls exit.Shortfalls

	result Result
}

// Result says what an import has read and written.
type Result struct {
	Summary
	// Refused says that nothing was written, because the source has data that the cluster cannot hold.
	Refused bool
	// Began says that the import has started to write. "Imported" says that it has written the keys, and has compared
	// them with the source's data.
	Began, Imported bool
	// These fields count keys. Kept counts those that already existed in the cluster and were left unchanged.
	// ExpiredSince counts those that expired after they were read and before they could be written.
	Written, Kept, ExpiredSince, Compared int64
	Differences                           []bulk.Difference
	// SourceChanged says that the source was written to during the import.
	SourceChanged bool
	// shortfall is the error for a source that may have changed.
	shortfall error
}

// Check returns an error in three cases:
//   - The import was refused, because the cluster cannot hold some of the data.
//   - The imported keys differ from what was read from the source.
//   - The source may have changed since.
func (r Result) Check() error {
	switch {
	case r.Refused:
		return exit.Negative(errors.New("nothing was imported, because not everything can be carried: " +
			"--omissions-file FILE lists it all, and --accept-omissions imports the rest"))
	case len(r.Differences) > 0:
		return exit.Negative(errors.New(plural.Of(len(r.Differences), "difference")))
	}
	return r.shortfall
}

// FindKeyspace looks up the import's destination namespace by name, and stores its details in r.Into and
// database.Into. An import into database 0 of the root namespace needs no lookup, and so works even if no placement
// driver is reachable.
func (r *Import) FindKeyspace(ctx context.Context, database *Database) error {
	checkDatabases := sync.OnceValue(func() error {
		listed, err := r.Cluster.ListNamespaces(ctx)
		if err == nil && listed.Obstacle != "" {
			return exit.Refusal(errors.New(listed.Obstacle))
		}
		return err
	})
	database.HasDatabases = sync.OnceValue(func() bool {
		err := checkDatabases()
		if err != nil {
			r.Terminal.Warnf("only database 0 can be copied: %v", err)
		}
		return err == nil
	})
	if r.Into != (keyspace.Keyspace{}) {
		if err := checkDatabases(); err != nil {
			return err
		}
	}
	status, err := r.Cluster.CopiedNamespace(ctx, r.Into.Namespace.Name)
	if err != nil {
		return err
	}
	r.Into.Namespace = access.NamespaceOf(status.Namespace)
	database.Into = r.Into
	return nil
}

// Run reads the source, writes its keys, and compares the cluster with what was read. After a success, the caller
// shows the result and then calls Result.Check.
func (r *Import) Run(ctx context.Context, source Source) (Result, error) {
	if err := r.Confirm(r.Terminal); err != nil {
		return Result{}, err
	}
	r.Options.Timeout = r.Cluster.Timeout
	err := r.Cluster.WithKV(ctx, func(ctx context.Context, kv *client.Client) error { return r.run(ctx, kv, source) })
	return r.result, err
}

func (r *Import) run(ctx context.Context, kv *client.Client, source Source) error {
	// A client may write a key after the target was found empty. That key stays, and shows as a difference.
	target := Target{Cluster: kv, Options: r.Options, KeepExisting: !r.Overwrite}
	if r.Merge { // An earlier import may have written the key.
		target.ExpirySlack = expiryTolerance
	}
	if err := r.checkEmpty(ctx, target, r.Into); err != nil {
		return err
	}
	bulk.WarnIfTempDirIsInMemory(r.Terminal.Warnf)
	dataset, err := r.read(ctx, source)
	if err != nil {
		return err
	}
	defer dataset.Close()
	if err := r.checkTarget(ctx, target, dataset); err != nil {
		return err
	}
	if err := r.checkLibraries(ctx, target, dataset); err != nil {
		return err
	}
	r.warnIfEmpty(dataset)
	for _, warning := range dataset.warnings {
		r.Terminal.Warnf("%s", warning)
	}
	r.result = Result{Summary: dataset.Summary, Refused: len(dataset.Omitted) > 0 && !r.AcceptOmissions}
	if r.result.Refused || r.DryRun {
		return nil
	}
	if !r.Shortfalls.Allowed {
		if err := r.checkSource(ctx, source, "nothing was imported", "stop its writers, and import again"); err != nil {
			return err
		}
	}
	r.result.Began = true
	if err := r.copy(ctx, dataset, target); err != nil {
		return err
	}
	r.result.shortfall = r.checkSource(ctx, source, "the copy may be outdated",
		"stop its writers, delete the imported keys, and import again")
	return nil
}

// checkTarget fails if a destination database already has keys under the imported prefix, unless --merge or --overwrite is given.
func (r *Import) checkTarget(ctx context.Context, target Target, dataset *Dataset) error {
	for _, d := range dataset.Databases {
		if err := r.checkEmpty(ctx, target, r.Into.Namespace.Database(d.Database)); err != nil {
			return err
		}
	}
	return nil
}

func (r *Import) warnIfEmpty(dataset *Dataset) {
	switch {
	case dataset.Keys > 0 || len(dataset.Omitted) > 0:
	case len(dataset.Ignored) > 0:
		r.Terminal.Warnf("there is nothing to copy, but the databases %v have keys: leave out --db to copy all", dataset.Ignored)
	default:
		r.Terminal.Warnf("there is nothing to copy: the source is empty, or no key has --prefix")
	}
}

func (r *Import) checkEmpty(ctx context.Context, target Target, in keyspace.Keyspace) error {
	if r.Merge || r.Overwrite {
		return nil
	}
	key, err := target.FirstKey(ctx, in, r.Prefix)
	if err != nil || key == nil {
		return err
	}
	return exit.Negative(fmt.Errorf("nothing was imported: the cluster holds keys, such as %s; --merge keeps existing keys, --overwrite replaces them",
		kvtext.Shorten(kvtext.Escape(key))))
}

func (r *Import) read(ctx context.Context, source Source) (*Dataset, error) {
	dataset, err := r.take(ctx, source)
	if file, ok := source.(*RDB); ok && errors.As(err, new(rdb.UndecodableError)) {
		cause := err
		r.Terminal.Notef("miructl cannot decode the file, and tries %s, which needs memory for all its data", file.Server)
		if dataset, err = r.take(ctx, rdbServer{file, r.Options.Timeout}); err != nil {
			err = errors.Join(cause, err)
		}
	}
	if err != nil {
		err = fmt.Errorf("nothing was imported: %w", exit.CauseOfStop(ctx, err))
	}
	if errors.Is(err, ErrUnreachable) {
		err = exit.Unreachable(err)
	}
	return dataset, err
}

func (r *Import) take(ctx context.Context, source Source) (dataset *Dataset, err error) {
	err = r.WithOmissionsFile(func(list io.Writer) error {
		if err := r.stage(ctx, source); err != nil {
			return err
		}
		var seen atomic.Int64
		finish := r.beginReading(source, &seen)
		defer finish()
		dataset, err = Take(ctx, source, r.Prefix, list, &seen)
		return err
	})
	return dataset, err
}

// stage shows the progress while a pipe or a gzipped file is copied to a plain file.
func (r *Import) stage(ctx context.Context, source Source) error {
	file, ok := source.(*RDB)
	if !ok || file.isStaged() {
		return nil
	}
	r.Terminal.Notef("copying %s to a temporary file", file.name)
	finish := r.Terminal.ShowBytes(file.size, file.reached.Load)
	defer finish()
	return file.stage(ctx)
}

// beginReading shows the progress of reading. Only a file has a known size.
func (r *Import) beginReading(source Source, seen *atomic.Int64) (finish func()) {
	const step = "reading the source"
	if file, ok := source.(*RDB); ok && file.size > 0 {
		r.Terminal.Notef(step)
		return r.Terminal.ShowBytes(file.size, file.reached.Load)
	}
	return r.Terminal.BeginStep(step, -1, seen.Load)
}

// copy writes the dataset to the cluster, and then compares the two.
func (r *Import) copy(ctx context.Context, dataset *Dataset, target Target) error {
	var written, compared Progress
	finish := r.Terminal.BeginStep("writing "+plural.Of(dataset.Keys, "key"), dataset.Keys+dataset.Elements, written.Done)
	kept, err := target.Write(ctx, dataset, &written)
	finish()
	r.result.Written, r.result.Kept, r.result.ExpiredSince = written.Records.Load()-kept, kept, written.Expired.Load()
	if stopped, ok := errors.AsType[*bulk.Stopped](err); ok {
		return r.explainStop(exit.CauseOfStop(ctx, err), int64(stopped.Unknown))
	}
	finish = r.Terminal.BeginStep("comparing", dataset.Keys+dataset.Elements, compared.Done)
	found, err := target.Compare(ctx, dataset, &compared)
	finish()
	if errors.Is(err, bulk.ErrTooManyDifferences) {
		err = exit.Negative(err)
	}
	if err != nil {
		return fmt.Errorf("wrote %s, but the comparison stopped: %w", plural.Of(r.result.Written, "key"), exit.CauseOfStop(ctx, err))
	}
	r.result.Compared, r.result.Differences = compared.Records.Load(), found
	r.result.Imported = true
	return nil
}

// explainStop describes an import that has stopped while it was writing. It says how to resume only if a key may
// have been written.
func (r *Import) explainStop(cause error, unknown int64) error {
	if r.result.Written+unknown == 0 {
		return fmt.Errorf("nothing was imported: %w", cause)
	}
	return exit.WithUnknown(fmt.Errorf("stopped after %s: %w\n%s", plural.Of(r.result.Written, "key"), cause, r.ResumeText(cause)), unknown)
}

func (r *Import) checkSource(ctx context.Context, source Source, outcome, remedy string) error {
	changed, err := source.Changed(ctx)
	r.result.SourceChanged = changed
	NoteChange(&r.Shortfalls, changed, exit.CauseOfStop(ctx, err), remedy)
	return r.Shortfalls.Err(outcome)
}
