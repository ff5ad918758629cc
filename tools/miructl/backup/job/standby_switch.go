package job

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/miructl/backup"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// excludedTimeout limits how long a command tries to read the list of excluded namespaces from the backup. Without
// it, the forced promotion of a standby cluster could hang while the backup's location is unreachable.
const excludedTimeout = 5 * time.Second

// StandbyResult describes a cluster's state after `miructl standby promote` or `miructl standby reload`.
type StandbyResult struct {
	backup.StandbyStatus
	// Excluded lists the namespaces that the backup leaves out. Their keys are therefore missing from this cluster.
	Excluded backup.Excluded
	// Mixed says that the keys may not be those of one delta.
	Mixed bool
}

// Promote turns the standby into a normal cluster. It applies the remaining incremental backups, and then lets
// clients write.
func (r *Standby) Promote(ctx context.Context, o backup.PromoteOptions) (result StandbyResult, err error) {
	o.Mixed = r.closeEtcds
	err = r.run(ctx, func(ctx context.Context, s *backup.Standby) error {
		if o.Delta > 0 {
			r.Log.Info("waiting until the standby has the delta", "delta", o.Delta)
		}
		if err := s.Promote(ctx, o); err != nil {
			return explainPromotion(err, s.Status())
		}
		r.forget(ctx)
		awaitReportedMode(ctx, r.Cluster, r.Terminal, pdpb.ModeReadWrite)
		result = r.resultOf(ctx, s)
		return nil
	})
	return result, standbyError(err)
}

func explainPromotion(err error, at backup.StandbyStatus) error {
	if at.Reloading && !errors.Is(err, backup.ErrNoStandby) {
		return exit.PartlyDone(fmt.Errorf("%w\nThe standby is %s. Run the command again to complete the load; --force --allow-incomplete promotes it as it is.",
			err, HalfLoaded(at)))
	}
	if at.Delta == 0 || errors.Is(err, backup.ErrNoStandby) || errors.Is(err, context.Canceled) {
		return err
	}
	state := at.Time.Format(backup.TimeFormat)
	if at.Lacks != nil {
		state += ", without the keys that the standby has lost"
	}
	return exit.PartlyDone(fmt.Errorf("%w\nThe promotion is not complete. Run it again; with --force it accepts the state of %s.", err, state))
}

// HalfLoaded returns a message that describes a standby whose data has been only partly replaced from the backup.
func HalfLoaded(at backup.StandbyStatus) string {
	return "half loaded: some keys are of " + at.Time.Format(backup.TimeFormat) + ", and others are older or missing"
}

// Reload replaces all keys and namespaces with the newest state of the backup. It replaces the users too, if the
// backup has them. It asks for confirmation first, unless "confirmed" is true.
func (r *Standby) Reload(ctx context.Context, confirmed bool) (result StandbyResult, err error) {
	if err := r.checkDurability(ctx); err != nil {
		return result, err
	}
	err = r.run(ctx, func(ctx context.Context, s *backup.Standby) error {
		if !confirmed {
			if err := r.confirmReload(ctx); err != nil {
				return err
			}
		}
		err := s.Reload(ctx)
		if err != nil && s.Status().Reloading {
			return exit.PartlyDone(fmt.Errorf("%w\nThe cluster is half loaded: run the command again.", err))
		}
		if err != nil {
			return err
		}
		result = r.resultOf(ctx, s)
		return nil
	})
	return result, standbyError(err)
}

// confirmReload asks the user to confirm that all keys in this cluster will be replaced by those of the backup. It
// names the namespaces that the backup leaves out, because this cluster may have the only copy of their keys.
func (r *Standby) confirmReload(ctx context.Context) error {
	chains, err := backup.ReadChains(ctx, r.from, nil)
	if err != nil {
		return err
	}
	if len(chains) > 0 {
		for _, name := range chains[len(chains)-1].Last.Excluded {
			r.Terminal.Warnf("the backup leaves out namespace %s: all its keys in this cluster are deleted, and none is loaded", name)
		}
	}
	return r.Terminal.Confirm("replace all keys")
}

func (r *Standby) resultOf(ctx context.Context, s *backup.Standby) StandbyResult {
	ctx, cancel := context.WithTimeout(ctx, excludedTimeout)
	defer cancel()
	excluded, err := s.Excluded(ctx)
	if err != nil {
		r.Terminal.Warnf("cannot tell whether the backup leaves out namespaces: %v", err)
	}
	return StandbyResult{s.Status(), excluded, s.MayBeMixed()}
}
