package durability

import (
	"cmp"
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/adminview"
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// state is one look at the cluster.
type state struct {
	status *pdpb.ClusterStatusResponse
	plan   *metapb.DurabilityPlan
	// unconfirmed lists the stores that do not follow the plan yet, and unmoved those whose logs are in the wrong place.
	unconfirmed, unmoved []ident.StoreID
}

func newState(status *pdpb.ClusterStatusResponse, stores []*pdpb.StoreStatus) state {
	s := state{status: status, plan: cmp.Or(status.Durability, metapb.FirstPlan(status.Settings.GetDurability()))}
	for _, store := range stores {
		switch id, report := ident.StoreID(store.Store.Id), store.Stats.GetDurability(); {
		case store.Store.State == metapb.StoreState_STORE_STATE_REMOVED:
		case report.GetRevision() != s.plan.Revision:
			s.unconfirmed = append(s.unconfirmed, id)
		case report.GetRunning().LogOnDisk() != s.plan.Target.LogOnDisk():
			s.unmoved = append(s.unmoved, id)
		}
	}
	return s
}

// riskOf returns what the user must accept to get a mode, or "".
func (s state) riskOf(mode metapb.DurabilityMode) string {
	switch {
	case mode == metapb.DurabilityFast && s.plan.Target.SurvivesPowerFailure():
		return pdpb.DurabilityConsequence
	case mode == metapb.DurabilityDefault && s.plan.Target.LogOnDisk() && s.awaitsLevel():
		return fmt.Sprintf("Until the cluster has feature level %d, a power failure together with a lost disk can then lose writes.", level.MajoritySync)
	}
	return ""
}

func (s state) awaitsLevel() bool { return level.Of(s.status.Level.GetLevel()) < level.MajoritySync }

// step changes one setting.
type step struct {
	change      metapb.DurabilityChange
	name, value string
}

// steps lists the changes that lead to a mode, in the order in which no state between them is weaker than both ends. One
// setting protects the writes while the other changes.
func (s state) steps(mode metapb.DurabilityMode) (all []step) {
	syncTo := func(value string) step {
		return step{metapb.DurabilityChange_DURABILITY_CHANGE_WAL_SYNC, "wal.sync", value}
	}
	logTo := func(value string) step {
		return step{metapb.DurabilityChange_DURABILITY_CHANGE_RAFT_LOG, "raft.log", value}
	}
	onDisk, always := s.plan.Target.LogOnDisk(), s.plan.Target.WalSync == metapb.WalSync_WAL_SYNC_ALWAYS
	if mode == metapb.DurabilityDisk && !onDisk {
		all = append(all, logTo("disk"))
	}
	if mode == metapb.DurabilityDefault && !always {
		all = append(all, syncTo("always"))
	}
	if mode != metapb.DurabilityDefault && always {
		all = append(all, syncTo("interval"))
	}
	if mode != metapb.DurabilityDisk && onDisk {
		all = append(all, logTo("memory"))
	}
	return all
}

// nextStep returns the request that can be sent now, or nil. While a setting changes, only that setting can be set.
//
// Only the fast mode confirms a risk. So the placement driver refuses a step that has become unsafe, because another
// administrator has changed a setting meanwhile.
func (s state) nextStep(mode metapb.DurabilityMode) *pdpb.SetConfigRequest {
	weakens := mode == metapb.DurabilityFast
	for i, next := range s.steps(mode) {
		if (i == 0 || weakens) && (!s.plan.IsChanging() || s.plan.Change == next.change) {
			return &pdpb.SetConfigRequest{Name: next.name, Value: next.value, Confirmed: weakens}
		}
	}
	return nil
}

// result says how far the cluster is from a mode.
func (s state) result(mode metapb.DurabilityMode) Result {
	r := Result{Promise: adminview.PromiseOf(s.status), Target: mode, Rerun: len(s.steps(mode)) > 0}
	changing := s.plan.IsChanging()
	switch lacking := s.status.ShardsWithoutMajoritySync; {
	case changing && len(s.unconfirmed) > 0:
		r.Waits = "a confirmation by " + storesInWords(s.unconfirmed)
	case changing && len(s.unmoved) > 0 && proto.Equal(s.plan.Assigned, s.plan.Target):
		r.Restart, r.Waits = s.unmoved, "a restart of "+storesInWords(s.unmoved)
	case mode == metapb.DurabilityDefault && lacking > 0 && !s.awaitsLevel():
		r.Waits = plural.Of(lacking, "shard") + " to sync on a majority"
	case changing, r.Rerun, r.Durability != mode:
		r.Waits = "the stores to use the new settings"
	}
	return r
}

// storesInWords returns "store 2" or "stores 2 and 3".
func storesInWords(ids []ident.StoreID) string {
	var names []string
	for _, id := range ids {
		names = append(names, id.String())
	}
	if len(names) == 1 {
		return "store " + names[0]
	}
	return "stores " + plural.List(names)
}
