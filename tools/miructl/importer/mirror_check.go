package importer

import (
	"context"
	"errors"
	"fmt"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/admin"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// compareInflight bounds the concurrent requests to the cluster. It equals the default of an import's --inflight.
const compareInflight = 256

// MirrorCheck is one run of the command `import compare`.
type MirrorCheck struct {
	Cluster  *admin.Cluster
	Terminal admin.Terminal

	// Namespace names the namespace that holds the copy of the Redis data. An empty name means the root namespace.
	Namespace string
	// KeysFile, if set, names a file that lists the only keys to compare. DifferencesFile, if set, names the file to
	// which the differing keys are written.
	KeysFile, DifferencesFile string
	// Repair makes the run copy the differing keys from Redis again, and delete the keys that Redis lacks.
	Repair bool
	// ConfirmRepair is called before a repair that has something to change. If the function returns an error, the run
	// ends without a repair.
	ConfirmRepair func(found []Mismatch, copied *pdpb.NamespaceStatus) error
}

// MirrorResult says what a MirrorCheck has found and repaired.
type MirrorResult struct {
	Compared int64
	// Repaired counts the keys and libraries that were changed to match Redis. That includes those in Deleted, which
	// were removed from the cluster because Redis lacks them.
	Repaired, Deleted int
	// Attempted lists what differed before a repair.
	Attempted []Mismatch
	// Mismatches lists what still differs at the end of the run, after any repair.
	Mismatches []Mismatch
	// SourceChanged says that Redis was written to during the comparison.
	SourceChanged bool
	// unknown is the reason why SourceChanged could not be found out.
	unknown error
}

// Check fails unless the copy is known to equal Redis.
func (r MirrorResult) Check() error {
	switch {
	case len(r.Mismatches) > 0:
		return exit.Negative(errors.New(plural.Of(len(r.Mismatches), "difference")))
	case r.unknown != nil:
		return exit.Incomplete(fmt.Errorf("cannot tell whether Redis has changed during the comparison: %w", r.unknown))
	case r.SourceChanged:
		return exit.Incomplete(errors.New("Redis has changed during the comparison, so keys may differ by now: stop its writers, and compare again"))
	}
	return nil
}

// Validate refuses --repair for the root namespace, where a repair could delete the keys of other applications. It
// must be called before Run.
func (r *MirrorCheck) Validate() error {
	if r.Repair && r.Namespace == "" {
		return exit.Misuse(errors.New("--repair needs --namespace, because in the root it could delete the keys of other applications"))
	}
	return nil
}

// Run compares a Redis server with the namespace that holds a copy of its data. If r.Repair is set, Run also makes
// the differing keys match Redis.
func (r *MirrorCheck) Run(ctx context.Context, source *Redis) (result MirrorResult, err error) {
	keys, listedPair, err := readKeyList(r.KeysFile)
	if err != nil {
		return result, err
	}
	list, err := createKeyList(r.DifferencesFile)
	if err != nil {
		return result, err
	}
	defer list.discard()
	status, err := r.Cluster.CopiedNamespace(ctx, r.Namespace)
	if err != nil {
		return result, err
	}
	err = r.Cluster.WithKV(ctx, func(ctx context.Context, kv *client.Client) error {
		target := Target{Cluster: kv, Options: bulk.Options{Inflight: compareInflight, Timeout: r.Cluster.Timeout}}
		mirror, err := OpenMirror(ctx, source, target, access.NamespaceOf(status.Namespace))
		if errors.Is(err, ErrUnreachable) {
			return exit.Unreachable(err)
		}
		if err != nil {
			return err
		}
		pair := describePair(mirror.RunID(), status.Namespace.Id)
		if listedPair != "" && listedPair != pair {
			return exit.Negative(errors.New("--keys-file is of another Redis server or namespace, or Redis has restarted since: " +
				"check that Redis has its data, and compare without that flag"))
		}
		found, err := r.compare(ctx, mirror, keys)
		if err != nil {
			return err
		}
		result.Compared = mirror.Compared.Load()
		if r.Repair {
			if err := r.confirmRepair(ctx, mirror, found, status); err != nil {
				return err
			}
			left, err := repairCopy(ctx, mirror, source, found)
			if err != nil {
				return err
			}
			result.Repaired, result.Deleted = len(found)-len(left), max(0, CountSurplus(found)-CountSurplus(left))
			result.Attempted, found = found, left
		} else {
			result.SourceChanged, result.unknown = source.Changed(ctx)
		}
		result.Mismatches = found
		return list.save(pair, found)
	})
	return result, err
}

func (r *MirrorCheck) compare(ctx context.Context, mirror *Mirror, keys []Key) (found []Mismatch, err error) {
	finish := r.Terminal.ShowKeys("comparing", -1, mirror.Compared.Load)
	defer finish()
	if r.KeysFile == "" {
		found, err = mirror.CompareAll(ctx)
	} else {
		found, err = mirror.Compare(ctx, keys)
	}
	switch {
	case errors.Is(err, ErrTooManyMismatches):
		return nil, exit.Negative(err)
	case err != nil:
		return nil, fmt.Errorf("the comparison stopped: %w", exit.CauseOfStop(ctx, err))
	}
	return found, nil
}

// confirmRepair asks the user to confirm the repair of the differing keys, if there are any. It fails without asking
// if Redis seems to have lost its data.
func (r *MirrorCheck) confirmRepair(ctx context.Context, mirror *Mirror, found []Mismatch, copied *pdpb.NamespaceStatus) error {
	err := mirror.CheckSource(ctx, found)
	switch {
	case errors.Is(err, ErrDoubtfulSource):
		return exit.Negative(err)
	case err != nil || len(found) == 0:
		return err
	}
	return r.ConfirmRepair(found, copied)
}

// CountSurplus counts what the cluster has and Redis lacks. A repair deletes that.
func CountSurplus(found []Mismatch) (count int) {
	for _, m := range found {
		if m.IsSurplus() {
			count++
		}
	}
	return count
}

// repairCopy makes the differing keys in the cluster match Redis, and returns the mismatches that remain. It fails if
// clients still write to Redis, because the cluster would miss those writes.
func repairCopy(ctx context.Context, mirror *Mirror, source *Redis, found []Mismatch) ([]Mismatch, error) {
	if err := checkUnchanged(ctx, source, "nothing was repaired"); err != nil {
		return nil, err
	}
	left, err := mirror.Repair(ctx, found)
	if errors.Is(err, ErrDoubtfulSource) {
		return nil, exit.Negative(err)
	}
	if err != nil {
		return nil, fmt.Errorf("the repair stopped, so run it again: %w", exit.CauseOfStop(ctx, err))
	}
	return left, checkUnchanged(ctx, source, "the copy may be incomplete")
}

func checkUnchanged(ctx context.Context, source *Redis, consequence string) error {
	changed, err := source.Changed(ctx)
	if changed {
		return exit.Negative(fmt.Errorf("%s, because Redis is still written to: stop its writers, and repair again without --keys-file", consequence))
	}
	return err
}
