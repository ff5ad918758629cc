package pd

import (
	"context"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/meta"
	"github.com/miruvor/miruvor/pd/operation"
	"github.com/miruvor/miruvor/pd/placement"
	"github.com/miruvor/miruvor/pd/schedule"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// placing is the coordinator's scheduling state.
type placing struct {
	controller *operation.Controller
	// numbered is the highest operation number that this driver has reserved in etcd.
	numbered uint64
	config   meta.SchedulerConfig
	rules    placement.Rules
	// dates interprets the times in config.
	dates cluster.Dates
	// ignored holds the stored settings that are unknown or invalid. It maps each setting's name to the error.
	ignored map[string]error
	// survey is the latest one.
	survey *cluster.Survey
	// The field "looked" is the start time of the last check of the running operations. The field "cost" is the
	// duration of that check. They are used to keep these checks below a tenth of the time.
	looked time.Time
	cost   time.Duration
	passed time.Time
	// nextRefresh limits how often queries take a new survey of the cluster. Until this time, they reuse the existing
	// survey.
	nextRefresh time.Time
	// pendingRemovals holds, for each shard, the stores that are leaving it. Each entry also has the fence that the
	// shard must apply before these stores are dropped from its record.
	pendingRemovals map[ident.ShardID]pendingRemoval
	drains          drains
	// hostsChanged means that stores must still be told of a change to a shard's list of stores. Telling them is
	// expensive, because the driver then scans all replicas of every store. The flag lets many changes share one
	// notification.
	hostsChanged bool
	splitting    bool
	// history records the past load of the shards, on which automatic splits depend.
	history schedule.History
	// locality is where the traffic of each shard comes from.
	locality schedule.Locality
	// shrinkage watches for deletions, and shrinking is its latest result.
	shrinkage schedule.Shrinkage
	shrinking bool
}

// pendingRemoval lists the stores that are about to be dropped from a shard's record in etcd. First the shard must
// raise its fence to the value given here. After that, no delayed instruction can add one of these stores back.
type pendingRemoval struct {
	fence  *metapb.Fence
	stores []ident.StoreID
}

func newPlacing() placing {
	return placing{
		controller:      operation.NewController(),
		rules:           placement.Rules{}.WithDefaults(),
		pendingRemovals: make(map[ident.ShardID]pendingRemoval),
	}
}

// firstLayout places the initial shards on the given stores.
func (c *coordinator) firstLayout(stores []ident.StoreID) [][]ident.StoreID {
	var all []cluster.StoreInfo
	c.withView(func(v *cluster.View) { all = v.Survey(time.Now()).Stores })
	running := slices.DeleteFunc(all, func(s cluster.StoreInfo) bool { return !slices.Contains(stores, s.ID) })
	settings := c.cluster.Settings
	return schedule.FirstLayout(running, c.placing.rules, int(settings.Shards), int(settings.ReplicationFactor))
}

// The method "due" reports whether it is time to check the progress of running operations, removals and splits. To
// limit the cost, the interval between checks is at least ten times the duration of the last check.
func (p *placing) due(now time.Time) bool {
	return now.Sub(p.looked) > 10*p.cost && (len(p.controller.Running()) > 0 || len(p.pendingRemovals) > 0 || p.splitting)
}

// place advances the running operations. At most once a second, it also runs the schedulers to start new operations.
func (c *coordinator) place(ctx context.Context, now time.Time) error {
	c.placing.looked = now
	defer func() { c.placing.cost = time.Since(now) }()
	c.withView(func(v *cluster.View) { c.placing.survey = v.Survey(now) })
	if c.placing.survey.Obstacle != cluster.AwaitsReports {
		c.informed.Store(true)
	}
	acts, ended := c.placing.controller.Advance(c.placing.survey)
	for _, r := range ended {
		c.logEnd(r)
	}
	instructions, err := c.act(ctx, acts)
	if err != nil {
		return err
	}
	if err := c.advanceRemovals(ctx, instructions); err != nil {
		return err
	}
	c.withView(func(v *cluster.View) { v.SetInstructions(instructions) })
	if c.placing.hostsChanged {
		c.placing.hostsChanged = false
		c.notifyStreams()
	} else if len(instructions) > 0 {
		c.instructions.notify()
	}
	if now.Sub(c.placing.passed) >= passInterval {
		c.placing.passed = now
		return c.pass(ctx, now)
	}
	return nil
}

// act carries out what the running operations need next. It writes changes of shard records to etcd, and returns the
// instructions that the caller must send to each store.
func (c *coordinator) act(ctx context.Context, acts []*operation.Act) (map[ident.StoreID][]*pdpb.Order, error) {
	instructions := map[ident.StoreID][]*pdpb.Order{}
	for _, act := range acts {
		if act.Host != 0 {
			if err := c.changeHosts(ctx, act.Shard, act.Host, c.metaTerm.AddStore); err != nil {
				return nil, err
			}
			continue
		}
		if change := act.Instruction.GetChange(); change != nil {
			c.withView(func(v *cluster.View) { change.Fence = v.NextFence() })
		}
		act.Instruction.Shard = c.shards[act.Shard].Shard
		instructions[act.To] = append(instructions[act.To], act.Instruction)
	}
	return instructions, nil
}

// A shard's record in etcd lists its hosts, the stores that may have a replica. changeHosts adds or drops one host by
// running the given callback. It then updates the driver's cached copy of the record.
func (c *coordinator) changeHosts(ctx context.Context, id ident.ShardID, store ident.StoreID,
	change func(context.Context, meta.Shard, ident.StoreID) (meta.Shard, error),
) error {
	changed, err := change(ctx, c.shards[id], store)
	if err != nil {
		return err
	}
	c.withView(func(v *cluster.View) { c.recordShard(v, changed) })
	c.placing.hostsChanged = true
	return nil
}

// A shard's record may still list a store that has no replica of the shard, and is not about to get one.
// advanceRemovals removes such stores in two steps. First it raises the shard's fence, so that no delayed instruction
// can add them back. Then it drops them from the record. The stores discard the shard's data only after that.
func (c *coordinator) advanceRemovals(ctx context.Context, instructions map[ident.StoreID][]*pdpb.Order) error {
	for i := range c.placing.survey.Shards {
		sh := &c.placing.survey.Shards[i]
		leavers := c.leavers(sh)
		if len(leavers) == 0 {
			delete(c.placing.pendingRemovals, sh.ID)
			continue
		}
		f, known := c.placing.pendingRemovals[sh.ID]
		if !known || slices.ContainsFunc(leavers, func(s ident.StoreID) bool { return !slices.Contains(f.stores, s) }) {
			c.withView(func(v *cluster.View) { f.fence = v.NextFence() })
		}
		// Remember only the stores that are leaving now. A store that rejoins and leaves a second time then gets a
		// new fence from the check above. The old fence would not block a delayed copy of the instruction that let it
		// rejoin.
		f.stores = leavers
		c.placing.pendingRemovals[sh.ID] = f
		gone, err := c.dropHosts(ctx, sh, f, leavers)
		if err != nil {
			return err
		}
		if !gone {
			to := sh.Leader.Store()
			instructions[to] = append(instructions[to], &pdpb.Order{
				Shard: c.shards[sh.ID].Shard,
				Step:  &pdpb.Order_RaiseFence{RaiseFence: &pdpb.RaiseFence{Fence: f.fence}},
			})
		}
	}
	return nil
}

// leavers returns the stores that a shard's record still lists, but that the shard no longer needs.
func (c *coordinator) leavers(sh *cluster.ShardInfo) []ident.StoreID {
	if sh.Blocked != "" || sh.Leader == 0 || sh.Joint || len(sh.Hosts) == len(sh.Peers) {
		return nil
	}
	var leavers []ident.StoreID
	op := c.placing.controller.On(sh.ID)
	for _, s := range sh.Hosts {
		if sh.Leaving(s) && (op == nil || !op.Wants(s)) {
			leavers = append(leavers, s)
		}
	}
	return leavers
}

// dropHosts tries to remove the given stores from the shard's record in etcd. It skips a store whose removal is not
// safe yet. It returns true if it has removed them all.
func (c *coordinator) dropHosts(ctx context.Context, sh *cluster.ShardInfo, f pendingRemoval, leavers []ident.StoreID) (gone bool, err error) {
	gone = true
	for _, s := range leavers {
		var obstacle error
		var confIndex uint64
		c.withView(func(v *cluster.View) { obstacle, confIndex = v.MayLeave(sh.ID, s, f.fence), v.LeadersConfIndex(sh.ID) })
		if obstacle != nil {
			gone = false
			continue
		}
		drop := func(ctx context.Context, record meta.Shard, store ident.StoreID) (meta.Shard, error) {
			return c.metaTerm.DropStore(ctx, record, store, confIndex)
		}
		if err := c.changeHosts(ctx, sh.ID, s, drop); err != nil {
			return false, err
		}
		c.log.Info("a store has left a shard", "shard", sh.ID, "store", s)
	}
	return gone, nil
}

// pass runs the schedulers once and starts their operations.
func (c *coordinator) pass(ctx context.Context, now time.Time) error {
	othersAhead := c.processes.medianAhead(now)
	c.placing.dates.OthersAhead = othersAhead
	c.withView(func(v *cluster.View) { v.PinDates(othersAhead, now) })
	if c.paused(schedule.LocalityScheduler) {
		c.placing.locality = schedule.Locality{}
	} else {
		c.placing.locality = c.placing.locality.Observe(c.placing.survey, c.placing.rules)
	}
	c.placing.shrinking = c.placing.shrinkage.Observe(c.placing.survey)
	if err := c.storeDueWeightScale(ctx); err != nil {
		return err
	}
	in := c.input()
	if err := c.dropFinishedRequests(ctx, now); err != nil {
		return err
	}
	began := time.Now()
	for _, op := range schedule.Pass(in) {
		if err := c.startOperation(ctx, op, now); err != nil {
			return err
		}
	}
	c.metrics.pass.Observe(time.Since(began).Seconds())
	if err := c.splitAutomatically(ctx); err != nil {
		return err
	}
	c.noteDrains(now)
	c.updateIssues(now)
	return nil
}

func (c *coordinator) startOperation(ctx context.Context, op *operation.Operation, now time.Time) error {
	if err := c.reserveNumbers(ctx); err != nil {
		return err
	}
	if err := c.placing.controller.Take(op, now); err != nil {
		return meta.Refuse("%v", err)
	}
	c.metrics.operations.WithLabelValues(op.By, "begun").Inc()
	c.events.BeginOperation(c.described(op, nil), op.By == operation.Admin, now)
	c.log.Info("operation started", "number", op.Number, "shard", op.Shard, "by", op.By, "from", op.From, "to", op.To, "why", op.Why)
	return nil
}

// reserveNumbers reserves more operation numbers in etcd when they run out. The numbers must be unique across
// leaders, because a user may cancel an operation by a number that an earlier leader assigned.
func (c *coordinator) reserveNumbers(ctx context.Context) error {
	const atOnce = 100
	p := &c.placing
	if p.controller.Last() < p.numbered {
		return nil
	}
	last, err := c.metaTerm.ReserveOperations(ctx, atOnce)
	if err != nil {
		return err
	}
	p.controller.CountFrom(last)
	p.numbered = last + atOnce
	return nil
}

func (c *coordinator) logEnd(r operation.Record) {
	c.metrics.operations.WithLabelValues(r.By, r.Outcome.String()).Inc()
	c.events.EndOperation(r.Number, failureOf(r), r.Ended)
	c.log.Info("operation ended", "number", r.Number, "shard", r.Shard, "outcome", r.Message(), "after", r.Ended.Sub(r.Began).Round(time.Millisecond))
}

func (c *coordinator) input() schedule.Input {
	return schedule.Input{
		Survey:     c.placing.survey,
		Rules:      c.placing.rules,
		Controller: c.placing.controller,
		Paused:     func(name string) bool { return c.paused(everything) || c.paused(name) },
		Requests:   c.adminRequests(),
		History:    &c.placing.history,
		Locality:   c.placing.locality,
		Shrinking:  c.placing.shrinking,
		MaySplit:   func(id ident.ShardID) error { return c.maySplit(id, time.Now()) },
	}
}

// detachedInput returns the input for a forecast that runs on another goroutine.
func (c *coordinator) detachedInput() schedule.Input {
	in, paused := c.input(), map[string]bool{}
	for _, s := range schedule.All() {
		paused[s.Name] = in.Paused(s.Name)
	}
	in.Paused = func(name string) bool { return paused[name] }
	return in
}

// everything is a special scheduler name. Pausing it pauses all schedulers.
const everything = "all"

func (c *coordinator) paused(name string) bool {
	until, paused := c.placing.config.GetPaused()[name]
	return paused && (until == 0 || c.placing.dates.Until(until, c.placing.survey.At) > 0)
}
