package exporter

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/admin"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
	"github.com/miruvor/miruvor/tools/miructl/exit"
	"github.com/miruvor/miruvor/tools/miructl/importer"
)

// Export is one run of the command `export redis`.
type Export struct {
	Cluster  *admin.Cluster
	Terminal admin.Terminal

	importer.CopyOptions
	// Namespace is the name of the namespace that is copied. An empty name means the root namespace.
	Namespace string

	result Result
}

// Result says what an export has read and written. Its JSON field names have been released, and must not change.
type Result struct {
	importer.Summary
	Outcome

	Consistent bool    `json:"consistent_snapshot"`
	DryRun     bool    `json:"dry_run"`
	Exported   bool    `json:"exported"`
	Changed    Changes `json:"changed"`
	// Different has the keys that the target has kept with another value or expiry.
	Different Changes `json:"different"`
	// Refused says that nothing was written, because the target Redis cannot hold some keys. "Began" says that the
	// export has started to write.
	Refused, Began bool `json:"-"`
}

// Check returns an error in four cases:
//   - The export was refused, because the target Redis cannot hold some keys.
//   - Keys have changed in the cluster since the export read them.
//   - The target has kept another version of a key.
//   - The target has kept another version of a library, or one that could not be compared.
func (r Result) Check() error {
	switch {
	case r.Refused:
		return exit.Negative(errors.New("nothing was exported, because not everything can be carried: " +
			"--omissions-file FILE lists it all, and --accept-omissions exports the rest"))
	case r.Changed.Count > 0:
		return exit.Negative(errors.New("the target lacks the changes that were made during the export: stop the writers, and export into an empty server"))
	case r.Different.Count > 0:
		return exit.Negative(fmt.Errorf("the target keeps another version of %s, such as %s: stop its clients, and export into an empty server or with --overwrite",
			plural.Of(r.Different.Count, "key"), strings.Join(r.Different.Examples, ", ")))
	case r.UncheckedLibraries > 0:
		return exit.Negative(errors.New("the target has all keys, but keeps libraries of functions whose code may differ: " +
			"give the Redis user +function|list and export again with --merge, or replace them and existing keys with --overwrite"))
	case len(r.DifferentLibraries) > 0:
		return exit.Negative(fmt.Errorf("the target has all keys, but %w; then export again", errOtherLibraries(r.DifferentLibraries)))
	}
	return nil
}

// Run copies the namespace to a server. After a success, the caller shows the result and then calls Result.Check.
func (r *Export) Run(ctx context.Context, to importer.Connection) (Result, error) {
	if err := r.Confirm(r.Terminal); err != nil {
		return Result{}, err
	}
	status, err := r.Cluster.CopiedNamespace(ctx, r.Namespace)
	if err != nil {
		return Result{}, err
	}
	err = r.Cluster.WithKV(ctx, func(ctx context.Context, kv *client.Client) error {
		return r.run(ctx, kv, Source{Cluster: kv, Namespace: access.NamespaceOf(status.Namespace)}, to)
	})
	if errors.Is(err, ErrUnreachable) {
		err = exit.Unreachable(err)
	}
	return r.result, err
}

func (r *Export) run(ctx context.Context, kv *client.Client, source Source, connection importer.Connection) error {
	target, err := Inspect(ctx, connection)
	if err != nil {
		return nothingExported(ctx, err)
	}
	dataset, err := r.read(ctx, kv, source, target)
	if err != nil {
		return nothingExported(ctx, err)
	}
	defer dataset.Close()
	if err := r.checkEmpty(ctx, target, dataset); err != nil {
		return nothingExported(ctx, err)
	}
	if dataset.Keys == 0 && len(dataset.Omitted)+len(dataset.libraries) == 0 {
		r.Terminal.Warnf("there is nothing to copy: is --namespace given, and right?")
	}
	r.result.Summary, r.result.DryRun = dataset.Summary, r.DryRun
	r.result.Refused = len(dataset.Omitted) > 0 && !r.AcceptOmissions
	if r.result.Refused || r.DryRun {
		return nil
	}
	r.result.Began = true
	if err := r.copy(ctx, dataset, target); err != nil || r.result.Kept == 0 || r.result.Changed.Count > 0 {
		return err
	}
	return r.compareKept(ctx, dataset, connection)
}

func nothingExported(ctx context.Context, err error) error {
	return fmt.Errorf("nothing was exported: %w", exit.CauseOfStop(ctx, err))
}

// read copies the namespace into a Dataset, preferably from a cut. Creating the cut can fail, for example if the user
// has access to only one namespace. The export then reads the live keys. They are of one moment too if none
// has changed afterwards, and otherwise the export fails.
func (r *Export) read(ctx context.Context, kv *client.Client, source Source, target *Target) (dataset *Dataset, err error) {
	bulk.WarnIfTempDirIsInMemory(r.Terminal.Warnf)
	step := "reading the keys, without a consistent snapshot"
	if cut, err := kv.CreateCut(ctx); err == nil {
		// An error is ignored, because a cut also expires by itself.
		defer func() { _ = kv.ReleaseCut(context.WithoutCancel(ctx), cut.Token) }()
		source.Cut, r.result.Consistent = cut.Token, true
		step = "reading a consistent snapshot of the keys"
	}
	err = r.WithOmissionsFile(func(list io.Writer) error {
		var seen atomic.Int64
		finish := r.Terminal.BeginStep(step, -1, seen.Load)
		defer finish()
		dataset, err = Take(ctx, source, target, list, &seen)
		return err
	})
	return dataset, err
}

func (r *Export) checkEmpty(ctx context.Context, target *Target, dataset *Dataset) error {
	if r.Merge || r.Overwrite {
		return nil
	}
	err := target.CheckEmpty(ctx, dataset)
	if errors.Is(err, ErrNotEmpty) {
		return exit.Negative(fmt.Errorf("%w; --merge keeps existing keys, --overwrite replaces them", err))
	}
	if err != nil {
		return err
	}
	err = target.CheckLibraries(ctx, dataset)
	if errors.Is(err, ErrOtherLibraries) {
		return exit.Negative(err)
	}
	return err
}

// copy writes the dataset to the target, and then looks for keys that have changed in the cluster since the
// dataset was read.
func (r *Export) copy(ctx context.Context, dataset *Dataset, target *Target) (err error) {
	var written, checked atomic.Int64
	finish := r.Terminal.BeginStep("writing "+plural.Of(dataset.Keys, "key"), dataset.Keys+dataset.Elements, written.Load)
	r.result.Outcome, err = target.Write(ctx, dataset, r.Overwrite, &written)
	finish()
	if err != nil {
		return fmt.Errorf("stopped after %s: %w\n%s", plural.Of(r.result.Written, "key"), exit.CauseOfStop(ctx, err), r.ResumeText(err))
	}
	r.result.Exported = true
	if surplus := r.result.SurplusLibraries; surplus > 0 {
		r.Terminal.Warnf("the target keeps %s of functions that the namespace lacks: `miructl import compare` names them, and FUNCTION DELETE removes one",
			plural.Choose(surplus, "library", "libraries"))
	}
	finish = r.Terminal.BeginStep("looking for keys that have changed meanwhile", dataset.Keys, checked.Load)
	r.result.Changed, err = dataset.Changes(ctx, &checked)
	finish()
	if err != nil {
		return exit.PartlyDone(fmt.Errorf("wrote %s, but cannot tell whether any changed meanwhile: %w\nCheck with `miructl import compare`.",
			plural.Of(r.result.Written, "key"), exit.CauseOfStop(ctx, err)))
	}
	return nil
}

func (r *Export) compareKept(ctx context.Context, dataset *Dataset, target importer.Connection) (err error) {
	var compared atomic.Int64
	defer r.Terminal.BeginStep("comparing, because the target has kept keys", dataset.Keys, compared.Load)()
	if r.result.Different, err = dataset.Differences(ctx, target, &compared); err != nil {
		return exit.PartlyDone(fmt.Errorf("wrote %s, but cannot compare those that the target has kept: %w\nCheck with `miructl import compare`.",
			plural.Of(r.result.Written, "key"), exit.CauseOfStop(ctx, err)))
	}
	return nil
}
