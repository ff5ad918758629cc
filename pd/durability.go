package pd

import (
	"context"
	"fmt"

	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/meta"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// durabilitySettings lists the durability settings. Each has the value that was last asked for, even if the stores do
// not use it yet.
func (c *coordinator) durabilitySettings() (list []*pdpb.Setting) {
	target := c.durabilityPlan().Target
	for _, s := range pdpb.DurabilitySettings() {
		list = append(list, &pdpb.Setting{Name: s.Name, About: s.About, Value: s.Value(target), DefaultValue: s.Value(pdpb.DefaultDurability())})
	}
	return list
}

func (t *term) durabilityPlan() (plan *metapb.DurabilityPlan) {
	t.withView(func(v *cluster.View) { plan = v.Durability().Plan() })
	return plan
}

// setDurability begins a change of a durability setting (R53), and returns the lines to show the administrator.
func (c *coordinator) setDurability(ctx context.Context, s pdpb.DurabilitySetting, req *pdpb.SetConfigRequest) ([]string, error) {
	before := c.durabilityPlan().Target
	next, err := c.planDurability(s, req)
	if err != nil {
		return nil, err
	}
	if next == nil {
		return []string{fmt.Sprintf("%s is %s already", s.Name, s.Value(before))}, nil
	}
	if err := c.writeDurability(ctx, next); err != nil {
		return nil, err
	}
	lines := []string{fmt.Sprintf("%s is now %s (was %s)", s.Name, s.Value(next.Target), s.Value(before))}
	if next.Change == metapb.DurabilityChange_DURABILITY_CHANGE_RAFT_LOG {
		lines = append(lines, "each store moves its Raft log at its next start: `miructl cluster health` names those to restart")
	}
	if next.Target.LogOnDisk() && next.Target.WalSync == metapb.WalSync_WAL_SYNC_ALWAYS {
		lines = append(lines, "with raft.log=disk, wal.sync=interval is safe in a power failure too, and saves each write a second sync")
	}
	if !next.Certain.SurvivesPowerFailure() && next.Target.SurvivesPowerFailure() {
		lines = append(lines, "a power failure can lose writes until `miructl cluster status` shows the new mode")
	}
	return lines, nil
}

// planDurability returns the record to write to etcd in order to begin the requested change of a durability setting.
// It returns nil if nothing would change, and an error if the request is refused.
func (c *coordinator) planDurability(s pdpb.DurabilitySetting, req *pdpb.SetConfigRequest) (next *metapb.DurabilityPlan, err error) {
	before := c.durabilityPlan().Target
	target, err := s.With(before, req.Value)
	if err != nil {
		return nil, meta.Refuse("%s cannot be %q: %v", s.Name, req.Value, err)
	}
	c.withView(func(v *cluster.View) { next, err = v.Durability().Change(target) })
	switch {
	case err != nil:
		return nil, meta.Refuse("%v", err)
	case next == nil:
		return nil, nil
	case before.SurvivesPowerFailure() && !target.SurvivesPowerFailure() && c.modeName() == pdpb.ModeStandby:
		return nil, meta.Refuse("a standby cannot have the fast mode of durability, in which a power failure could lose changes unnoticed; promote it first")
	case before.SurvivesPowerFailure() && !target.SurvivesPowerFailure() && !req.Confirmed:
		return nil, meta.Refuse("%s=%s needs a confirmation. %s", s.Name, s.Value(target), pdpb.DurabilityConsequence)
	}
	return next, nil
}

// advanceDurability moves a change of the durability settings to its next step. It does nothing until the stores have
// confirmed the previous step.
func (c *coordinator) advanceDurability(ctx context.Context) error {
	var next *metapb.DurabilityPlan
	c.withView(func(v *cluster.View) { next = v.Durability().Advance() })
	if next == nil {
		return nil
	}
	return c.writeDurability(ctx, next)
}

func (c *coordinator) writeDurability(ctx context.Context, next *metapb.DurabilityPlan) error {
	written, err := c.metaTerm.WriteDurability(ctx, c.durability, next)
	if err != nil {
		c.stale = true // Reload the records from etcd later, because the write may have taken effect despite the error.
		return err
	}
	c.applyDurability(written)
	c.instructions.notify()
	c.log.Info("the plan for the durability changed", "target", next.Target.Describe(), "certain", next.Certain.Describe(), "leases", next.Leases)
	return nil
}

func (c *coordinator) applyDurability(read meta.DurabilityPlan) {
	c.durability = read
	c.withView(func(v *cluster.View) { v.Durability().Apply(read.Plan) })
}
