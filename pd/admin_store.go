package pd

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/meta"
	"github.com/miruvor/miruvor/pd/phrase"
	"github.com/miruvor/miruvor/pd/placement"
	"github.com/miruvor/miruvor/pd/schedule"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// SteerStore implements pdpb.PlacementServer.
func (a *admin) SteerStore(ctx context.Context, req *pdpb.SteerStoreRequest) (*pdpb.SteerStoreResponse, error) {
	resp := &pdpb.SteerStoreResponse{}
	var preview func() []string
	err := a.do(ctx, func(c *coordinator) error {
		c.updateSurvey(time.Now()) // Refresh the survey, because a store may have registered a moment ago.
		ids, err := c.storesOf(req)
		if err != nil {
			return err
		}
		var change func(*metapb.Store) error
		if resp.Statement, change, err = c.planStoreChange(ids, req); err != nil || change == nil {
			return err
		}
		if preview, err = c.previewStores(ids, change, req); err != nil || req.DryRun {
			return err
		}
		// Fix the scale first, so that the change cannot shift it.
		if err := c.storeWeightScale(ctx); err != nil {
			return err
		}
		if err := c.changeStores(ctx, ids, change); err != nil {
			return err
		}
		c.events.Changed(pdpb.ChangeOfStore, describeStoreChange(ids, req, resp.Statement), time.Now())
		return nil
	})
	if err == nil && preview != nil {
		resp.Statement = append(resp.Statement, preview()...)
	}
	return resp, err
}

// storesOf returns the stores that a request names, in order and each once.
func (c *coordinator) storesOf(req *pdpb.SteerStoreRequest) ([]ident.StoreID, error) {
	var ids []ident.StoreID
	for _, id := range req.Stores {
		ids = append(ids, ident.StoreID(id))
	}
	if req.Store != 0 || len(ids) == 0 {
		ids = append(ids, ident.StoreID(req.Store))
	}
	slices.Sort(ids)
	ids = slices.Compact(ids)
	switch {
	case len(ids) > 1 && req.Action != pdpb.StoreAction_STORE_ACTION_DRAIN && req.Action != pdpb.StoreAction_STORE_ACTION_UNDRAIN:
		return nil, meta.Refuse("only a drain and its cancellation take several stores: name one")
	case len(ids) > meta.MaxChangedStores:
		return nil, meta.Refuse("%d stores: name at most %d at once", len(ids), meta.MaxChangedStores)
	}
	for _, id := range ids {
		if c.placing.survey.Store(id) == nil {
			return nil, meta.Refuse("there is no store %v", id)
		}
	}
	return ids, nil
}

// planStoreChange checks a request. It returns the answer, and the change of each store's record, or nil if the action
// needs none.
func (c *coordinator) planStoreChange(ids []ident.StoreID, req *pdpb.SteerStoreRequest) (statement []string, change func(*metapb.Store) error, err error) {
	switch info := c.placing.survey.Store(ids[0]); req.Action {
	case pdpb.StoreAction_STORE_ACTION_DRAIN:
		return c.drain(ids, req.DryRun)
	case pdpb.StoreAction_STORE_ACTION_UNDRAIN:
		statement, change = undrain(ids, req.DryRun)
	case pdpb.StoreAction_STORE_ACTION_REMOVE:
		return c.remove(info)
	case pdpb.StoreAction_STORE_ACTION_LABEL:
		statement, change = relabel(info, c.placing.rules, req.Labels)
	case pdpb.StoreAction_STORE_ACTION_WEIGH:
		return c.weigh(info, req.Weight)
	case pdpb.StoreAction_STORE_ACTION_RESET_WEIGHT:
		statement, change = resetWeight(info)
	case pdpb.StoreAction_STORE_ACTION_WEIGH_LEADERS:
		return c.weighLeaders(info, req.Weight, req.ForMs)
	case pdpb.StoreAction_STORE_ACTION_RESET_LEADER_WEIGHT:
		statement, change = resetLeaderWeight(info)
	case pdpb.StoreAction_STORE_ACTION_REPLACE:
		statement, err = c.approveReplacement(info.ID, req.DryRun)
	default:
		err = meta.Refuse("this version does not know the action %v", req.Action)
	}
	return statement, change, err
}

// describeStoreChange returns the text of the event for a command that has changed stores.
func describeStoreChange(ids []ident.StoreID, req *pdpb.SteerStoreRequest, statement []string) string {
	switch req.Action {
	case pdpb.StoreAction_STORE_ACTION_DRAIN:
		return "a drain of " + phrase.Stores(ids) + " begins"
	case pdpb.StoreAction_STORE_ACTION_UNDRAIN:
		return "the drain of " + phrase.Stores(ids) + " is cancelled"
	default:
		return strings.Join(statement, "; ")
	}
}

// previewStores returns a function that warns of what the schedulers could not do after a change of stores' records. For
// a dry run it also lists the moves. The function takes time and shares no state, so the caller runs it on its own
// goroutine.
func (c *coordinator) previewStores(ids []ident.StoreID, change func(*metapb.Store) error, req *pdpb.SteerStoreRequest) (_ func() []string, err error) {
	actual, running := c.detachedInput(), c.placing.controller.Running()
	survey, supposed := actual.Survey, actual
	c.withView(func(v *cluster.View) { supposed.Survey, err = v.SurveyIf(ids, change, survey.At) })
	if err != nil {
		return nil, err
	}
	supposed.Survey.WeightScale = survey.WeightScale.Or(survey.Stores)
	return func() (lines []string) {
		switch {
		case !survey.Settled && req.DryRun:
			return []string{"the moves are not known yet: " + survey.Obstacle}
		case !survey.Settled:
			return nil
		}
		preview := schedule.NewPreview(supposed, running)
		if req.DryRun {
			lines = preview.Moves(schedule.NewPreview(actual, running))
		}
		lines = append(lines, preview.Warnings()...)
		if req.Action == pdpb.StoreAction_STORE_ACTION_DRAIN {
			lines = append(lines, preview.Costs()...)
		}
		return lines
	}, nil
}

func (c *coordinator) changeStore(ctx context.Context, id ident.StoreID, change func(*metapb.Store) error) error {
	return c.changeStores(ctx, []ident.StoreID{id}, change)
}

// changeStores changes the records of all given stores or of none, in etcd and in the in-memory cluster.View.
func (c *coordinator) changeStores(ctx context.Context, ids []ident.StoreID, change func(*metapb.Store) error) error {
	release, err := c.holdRegistry(ctx)
	if err != nil {
		return err
	}
	defer release()
	stores, err := c.metaTerm.ChangeStores(ctx, ids, change)
	if err != nil {
		c.stale = true // the write may have taken effect, so read etcd again
		return err
	}
	c.withView(func(v *cluster.View) {
		for _, store := range stores {
			v.ApplyStore(store.Store, uint64(store.Revision))
		}
	})
	c.updateSurvey(time.Now())
	for _, store := range stores {
		c.log.Info("store updated", "store", store.Id, "state", store.State, "weight", store.Weight, "labels", store.GivenLabels)
	}
	c.notifyStreams()
	return nil
}

func (c *coordinator) drain(ids []ident.StoreID, dryRun bool) ([]string, func(*metapb.Store) error, error) {
	format := "store %v is draining: %s, %s to move; it gets no new replicas"
	if dryRun {
		format = "store %v will be drained: %s, %s to move; it will get no new replicas"
	}
	var notes, words []string
	for _, id := range ids {
		if c.placing.survey.Store(id).State == metapb.StoreState_STORE_STATE_REMOVED {
			return nil, nil, meta.Refuse("store %v was removed", id)
		}
		left := c.drainProgress(id)
		notes = append(notes, fmt.Sprintf(format, id, plural.Of(left.ReplicasLeft, "replica"), humanize.IBytes(left.BytesLeft)))
		words = append(words, id.String())
	}
	if err := placement.CanDrain(c.placing.survey, c.placing.rules, ids...); err != nil {
		return nil, nil, meta.Refuse("%v", err)
	}
	if !dryRun {
		notes = append(notes, fmt.Sprintf("`miructl op watch` shows the progress; `miructl store undrain %s` cancels the drain", strings.Join(words, " ")))
	}
	return notes, func(s *metapb.Store) error { return setState(s, metapb.StoreState_STORE_STATE_DRAINING) }, nil
}

func undrain(ids []ident.StoreID, dryRun bool) (notes []string, change func(*metapb.Store) error) {
	format := "store %v is no longer draining; it gets its share again"
	if dryRun {
		format = "store %v will stop draining, and get its share again"
	}
	for _, id := range ids {
		notes = append(notes, fmt.Sprintf(format, id))
	}
	return notes, func(s *metapb.Store) error { return setState(s, metapb.StoreState_STORE_STATE_UP) }
}

// setState changes the state in a store's etcd record. It refuses if the store was removed. The caller cannot rule
// out a removal from its in-memory data, because etcd's response to the removal may have been lost.
func setState(s *metapb.Store, to metapb.StoreState) error {
	if s.State == metapb.StoreState_STORE_STATE_REMOVED {
		return meta.Refuse("store %d was removed permanently", s.Id)
	}
	s.State = to
	return nil
}

// remove permanently removes a store that is empty or will not return.
func (c *coordinator) remove(info *cluster.StoreInfo) ([]string, func(*metapb.Store) error, error) {
	left := c.drainProgress(info.ID)
	if info.Connected() && info.Absent && !left.Empty {
		return nil, nil, meta.Refuse("store %v has only just disconnected and may be restarting: try again in %v", info.ID, c.placing.rules.DisconnectedAfter)
	}
	if info.Connected() && !left.Empty {
		return nil, nil, meta.Refuse("store %v runs and has %s: drain it first (miructl store drain %v)", info.ID, plural.Of(left.ReplicasLeft, "replica"), info.ID)
	}
	// Do not remove a store that still holds replica data set aside for an administrator (KeptCopies). After the
	// removal, no command could read or discard that data.
	if info.Connected() && info.KeptCopies > 0 {
		return nil, nil, meta.Refuse("store %v keeps %s that may hold writes which the cluster lacks: see `miructl kept ls`, and discard what it lists first",
			info.ID, plural.Choose(info.KeptCopies, "copy", "copies"))
	}
	// Do not remove a store with replicas while the driver knows too little about the cluster. For example, a new
	// leading driver cannot tell whether the store is running until the store has reported.
	if why := c.placing.survey.Obstacle; why != "" && !left.Empty {
		return nil, nil, meta.Refuse("store %v may have replicas, and it is not known yet whether it is running or they are needed: %s", info.ID, why)
	}
	for i := range c.placing.survey.Shards {
		// Do not remove the store if it may be a member of a shard that has no leader. Only leaders report a shard's
		// members, so they may be unknown. To be safe, treat every store in the shard's record as a member.
		sh := &c.placing.survey.Shards[i]
		if sh.Generation == 0 {
			continue // the shard has never started, so it has no data
		}
		if sh.Leader == 0 && (sh.Peer(info.ID) != nil || slices.Contains(sh.Hosts, info.ID)) {
			return nil, nil, meta.Refuse("shard %v has no leader and may need what store %v has: "+
				"bring it, or the others that it lacks, back first, or see `miructl shard recover`", sh.ID, info.ID)
		}
	}
	says := []string{fmt.Sprintf("store %v is removed permanently: its data directory is refused from now on", info.ID)}
	if left.ReplicasLeft > 0 {
		says = append(says, fmt.Sprintf("its %s rebuilt as soon as other stores can take over", plural.Choose(left.ReplicasLeft, "replica is", "replicas are")))
	}
	return says, func(s *metapb.Store) error {
		s.State = metapb.StoreState_STORE_STATE_REMOVED
		return nil
	}, nil
}

func relabel(info *cluster.StoreInfo, rules placement.Rules, labels map[string]string) ([]string, func(*metapb.Store) error) {
	var notes []string
	for _, name := range slices.Sorted(maps.Keys(labels)) {
		switch unread := rules.Unread(name); {
		case labels[name] == "":
			notes = append(notes, fmt.Sprintf("store %v has no label %s now", info.ID, name))
		case unread != "":
			notes = append(notes, fmt.Sprintf("%s=%s is stored for store %v and has no effect: %s", name, labels[name], info.ID, unread))
		default:
			notes = append(notes, fmt.Sprintf("%s=%s is set for store %v and overrides its --label", name, labels[name], info.ID))
		}
	}
	return notes, func(s *metapb.Store) error {
		for name, value := range labels {
			if name == "" || len(name) > 64 || len(value) > 256 {
				return meta.Refuse("label %q=%q: the name must have 1 to 64 bytes and the value at most 256", name, value)
			}
			if s.GivenLabels == nil {
				s.GivenLabels = map[string]string{}
			}
			if value == "" && s.Labels[name] == "" {
				// An empty value asks to remove the label. This label does not come from the store's --label flag, so
				// deleting the entry is enough. For a label from that flag, the else branch stores the empty value as
				// an override.
				delete(s.GivenLabels, name)
			} else {
				s.GivenLabels[name] = value
			}
		}
		if len(s.GivenLabels) > maxLabels {
			return meta.Refuse("%d labels: at most %d", len(s.GivenLabels), maxLabels)
		}
		return nil
	}
}
