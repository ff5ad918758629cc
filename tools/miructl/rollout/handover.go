package rollout

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/process/flagconfig"
	"github.com/miruvor/miruvor/tools/miructl/bundle"
	"github.com/miruvor/miruvor/tools/miructl/checklist"
)

// handOver records what the successors of a replaced or retired machine take over. It refuses a successor that does
// not find the backup. Without ssh, the installation does that.
func (r *Rollout) handOver(ctx context.Context, before, after bundle.State, d bundle.Departure) error {
	if r.NewBackup {
		if err := r.Dir.UpdateHandover(func(h *bundle.Handover) { h.ExistingBackup = "" }); err != nil {
			return err
		}
	}
	if d.Kind == bundle.Move || before.Has(d) {
		return nil
	}
	if leaving, _ := before.Plan.Machine(d.Host); before.Backup.RunsOn(leaving) && before.Backup.S3 == nil && !r.NewBackup {
		if err := r.requireBackup(ctx, after); err != nil {
			return err
		}
	}
	return r.learnSettings(ctx)
}

func (r *Rollout) requireBackup(ctx context.Context, s bundle.State) error {
	for _, m := range s.Plan.Machines {
		if r.Machines == nil || !s.Backup.RunsOn(m) {
			continue
		}
		d, err := r.Machines.Describe(ctx, m.Host, bundle.Query{BackupDir: s.Backup.Location})
		if err != nil {
			return err
		}
		if d.LacksBackup {
			return s.Backup.MissingOn(m.Host)
		}
	}
	return r.Dir.UpdateHandover(func(h *bundle.Handover) { h.ExistingBackup = s.Backup.Location })
}

// learnSettings saves what the plan's daemons and backup run with. What it cannot learn stays as it was last saved,
// because a cluster that is down may need the new machine for its repair.
func (r *Rollout) learnSettings(ctx context.Context) error {
	s, err := r.Dir.State()
	if err != nil {
		return err
	}
	peers, err := r.peerSettings(ctx, s)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if errors.Is(err, level.ErrBelowFloor) {
		return err
	}
	if err != nil {
		r.sayf("warning: a new daemon may lack its peers' settings, which miructl cluster check will show: %v", err)
	}
	return r.Dir.UpdateHandover(func(h *bundle.Handover) {
		for kind, all := range peers {
			h.Settings[kind] = majorityOf(all)
		}
		for _, m := range slices.Backward(s.Plan.Machines) {
			if flags := r.described[m.Host].BackupFlags; flags != nil && s.Backup.RunsOn(m) {
				h.BackupFlags = flags
			}
		}
	})
}

// peerSettings returns the settings of the daemons on the plan's running machines, by kind. It waits for their
// reports, which a placement driver lacks for some seconds after its election.
func (r *Rollout) peerSettings(ctx context.Context, s bundle.State) (peers map[string][]flagconfig.Settings, err error) {
	c, err := r.cluster(s)
	if err != nil {
		return nil, err
	}
	// Without ssh, this computer may well be outside the cluster's network, so waiting would not help.
	if r.Machines == nil {
		if _, err := c.Look(ctx); err != nil {
			return nil, err
		}
	}
	err = r.retry(ctx, checkTimeout, looking(ctx, c, func(v View) (missing error) {
		peers = map[string][]flagconfig.Settings{}
		for _, m := range s.Plan.Machines {
			for _, d := range checklist.DaemonsOf(m, v.Status.Processes) {
				if settings := d.Report.GetSettings(); settings != nil {
					peers[d.Kind] = append(peers[d.Kind], settings.Values)
				} else if d.Report == nil && v.hasStore(m) {
					missing = fmt.Errorf("miruvor-%s on %s has not reported its settings", d.Kind, m.Host)
				}
			}
		}
		return missing
	}))
	return peers, err
}

// majorityOf returns the settings that more than half of the daemons have. An exception that was made for one daemon,
// such as admin-actions, must not spread.
func majorityOf(daemons []flagconfig.Settings) flagconfig.Settings {
	type setting struct{ name, value string }
	counts, majority := map[setting]int{}, flagconfig.Settings{}
	for _, settings := range daemons {
		for name, value := range settings {
			counts[setting{name, value}]++
		}
	}
	for s, count := range counts {
		if 2*count > len(daemons) && flagconfig.CanCopy(s.name, s.value) {
			majority[s.name] = s.value
		}
	}
	return majority
}
