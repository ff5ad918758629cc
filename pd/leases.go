package pd

import (
	"context"
	"fmt"
	"strconv"

	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/meta"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// leaseSetting reads and changes the setting reads.lease. etcd stores it in the same record as the durability
// settings (R80).
type leaseSetting struct{ coordinator *coordinator }

func (s leaseSetting) get() *pdpb.Setting {
	setting := &pdpb.Setting{
		Name: pdpb.LeaseSetting, DefaultValue: "false",
		About: "leaders serve reads under leases: faster, but it assumes bounded clock drift and slows a failover",
	}
	s.coordinator.withView(func(v *cluster.View) { setting.Value = strconv.FormatBool(v.Durability().Leases().Target()) })
	return setting
}

// set begins a change of reads.lease, and returns the lines to show the administrator.
func (s leaseSetting) set(ctx context.Context, value string) ([]string, error) {
	before := s.get().Value
	next, err := s.plan(value)
	if err != nil {
		return nil, err
	}
	if next == nil {
		return []string{fmt.Sprintf("%s is %s already", pdpb.LeaseSetting, before)}, nil
	}
	if err := s.coordinator.writeDurability(ctx, next); err != nil {
		return nil, err
	}
	on := next.Leases.Next().Used()
	changed := fmt.Sprintf("%s is now %t (was %s)", pdpb.LeaseSetting, on, before)
	if !on {
		return []string{changed, "reads can depend on clocks until `miructl cluster status` shows reads.lease=off"}, nil
	}
	return []string{
		changed,
		"leaders use leases once all stores have confirmed the change: `miructl cluster health` names those that have not",
		"a read can then be stale if the rates of the stores' clocks differ by more than 20%, or if a clock stops, as in a paused virtual machine",
		"after a store crashes, its shards wait about half a second longer for new leaders",
	}, nil
}

// plan returns the record to write to etcd in order to change reads.lease to the given value. It returns nil if
// nothing would change, and an error if the change is refused.
func (s leaseSetting) plan(value string) (next *metapb.DurabilityPlan, err error) {
	var on bool
	switch value {
	case "true", "on": // "on" is accepted because the status prints "on" and "off"
		on = true
	case "false", "off", "":
	default:
		return nil, meta.Refuse("%s cannot be %q: choose true or false", pdpb.LeaseSetting, value)
	}
	s.coordinator.withView(func(v *cluster.View) { next, err = v.Durability().Leases().Change(on) })
	if err != nil {
		return nil, meta.Refuse("%v", err)
	}
	return next, nil
}
