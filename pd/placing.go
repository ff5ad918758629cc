package pd

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/meta"
	"github.com/miruvor/miruvor/pd/operator"
	"github.com/miruvor/miruvor/pd/placement"
	"github.com/miruvor/miruvor/pd/schedule"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

const (
	// passInterval is the time between scheduling passes, stride between checks of running
	// operations.
	passInterval = time.Second
	stride       = 200 * time.Millisecond
)

// placing is the coordinator's scheduling state.
type placing struct {
	controller *operator.Controller
	// numbered is the highest number that may be given to an operation.
	numbered uint64
	steering meta.Steering
	rules    placement.Rules
	// ignored are the stored settings that have no effect, with the cause.
	ignored map[string]error
	// picture is the latest.
	picture *cluster.Picture
	// looked and cost are the start and duration of the last check. Checks take at most a tenth of
	// the coordinator's time.
	looked time.Time
	cost   time.Duration
	passed time.Time
	// nextRefresh is the earliest time at which a query takes a new picture.
	nextRefresh time.Time
	// pendingRemovals are the fences under which stores leave shards.
	pendingRemovals map[ident.ShardID]pendingRemoval
	// drains is what each drained store had when its drain was first seen.
	drains map[ident.StoreID]drain
}

// pendingRemoval holds the fence under which stores leave a shard. It is later than the last
// operation that added any of them.
type pendingRemoval struct {
	fence  *metapb.Fence
	stores []ident.StoreID
}

// drain is how much a draining store held, and when.
type drain struct {
	began time.Time
	bytes float64
}

func newPlacing() placing {
	return placing{
		controller:      operator.NewController(),
		rules:           placement.Rules{}.WithDefaults(),
		pendingRemovals: make(map[ident.ShardID]pendingRemoval),
		drains:          make(map[ident.StoreID]drain),
	}
}

// due reports whether running operations or removals need another check.
func (p *placing) due(now time.Time) bool {
	return now.Sub(p.looked) > 10*p.cost && (len(p.controller.Running()) > 0 || len(p.pendingRemovals) > 0)
}

// place advances running operations and schedules new ones once a second.
func (k *coordinator) place(ctx context.Context, now time.Time) error {
	k.placing.looked = now
	defer func() { k.placing.cost = time.Since(now) }()
	k.withView(func(v *cluster.View) { k.placing.picture = v.Picture(now) })
	acts, ended := k.placing.controller.Advance(k.placing.picture)
	for _, r := range ended {
		k.logEnd(r)
	}
	orders, err := k.act(ctx, acts)
	if err != nil {
		return err
	}
	if err := k.advanceRemovals(ctx, orders); err != nil {
		return err
	}
	k.withView(func(v *cluster.View) { v.Order(orders) })
	if len(orders) > 0 {
		k.orders.notify()
	}
	if now.Sub(k.placing.passed) >= passInterval {
		k.placing.passed = now
		return k.pass(ctx, now)
	}
	return nil
}

// act writes the actions' record changes and returns their instructions.
func (k *coordinator) act(ctx context.Context, acts []*operator.Act) (map[ident.StoreID][]*pdpb.Order, error) {
	orders := map[ident.StoreID][]*pdpb.Order{}
	for _, act := range acts {
		if act.Host != 0 {
			if err := k.changeHosts(ctx, act.Shard, act.Host, k.won.AddStore); err != nil {
				return nil, err
			}
			continue
		}
		if change := act.Order.GetChange(); change != nil {
			k.withView(func(v *cluster.View) { change.Fence = v.NextFence() })
		}
		act.Order.Shard = k.shards[act.Shard].Shard
		orders[act.To] = append(orders[act.To], act.Order)
	}
	return orders, nil
}

// changeHosts adds or drops an allowed store of a shard.
func (k *coordinator) changeHosts(ctx context.Context, id ident.ShardID, store ident.StoreID,
	change func(context.Context, meta.Shard, ident.StoreID) (meta.Shard, error),
) error {
	changed, err := change(ctx, k.shards[id], store)
	if err != nil {
		return err
	}
	k.withView(func(v *cluster.View) { k.recordShard(v, changed) })
	k.notifyStreams()
	return nil
}

// advanceRemovals drops allowed stores that are neither members nor targets. It first raises a
// fence, so that no instruction in flight adds them back, then changes the record. The data is
// discarded last.
func (k *coordinator) advanceRemovals(ctx context.Context, orders map[ident.StoreID][]*pdpb.Order) error {
	for i := range k.placing.picture.Shards {
		sh := &k.placing.picture.Shards[i]
		leavers := k.leavers(sh)
		if len(leavers) == 0 {
			delete(k.placing.pendingRemovals, sh.ID)
			continue
		}
		f, known := k.placing.pendingRemovals[sh.ID]
		if !known || slices.ContainsFunc(leavers, func(s ident.StoreID) bool { return !slices.Contains(f.stores, s) }) {
			k.withView(func(v *cluster.View) { f.fence = v.NextFence() })
		}
		// Forget stores that have left: one that is added and removed again needs a new fence.
		f.stores = leavers
		k.placing.pendingRemovals[sh.ID] = f
		gone, err := k.dropHosts(ctx, sh, f, leavers)
		if err != nil {
			return err
		}
		if !gone {
			to := sh.Leader.Store()
			orders[to] = append(orders[to], &pdpb.Order{
				Shard: k.shards[sh.ID].Shard,
				Step:  &pdpb.Order_RaiseFence{RaiseFence: &pdpb.RaiseFence{Fence: f.fence}},
			})
		}
	}
	return nil
}

// leavers are the allowed stores that a shard no longer needs.
func (k *coordinator) leavers(sh *cluster.ShardInfo) []ident.StoreID {
	if sh.Blocked != "" || sh.Leader == 0 || sh.Joint || len(sh.Hosts) == len(sh.Peers) {
		return nil
	}
	var leavers []ident.StoreID
	op := k.placing.controller.On(sh.ID)
	for _, s := range sh.Hosts {
		if sh.Peer(s) == nil && (op == nil || !op.Wants(s)) {
			leavers = append(leavers, s)
		}
	}
	return leavers
}

// dropHosts drops the stores that may leave, and reports whether all have.
func (k *coordinator) dropHosts(ctx context.Context, sh *cluster.ShardInfo, f pendingRemoval, leavers []ident.StoreID) (gone bool, err error) {
	gone = true
	for _, s := range leavers {
		var obstacle error
		k.withView(func(v *cluster.View) { obstacle = v.MayLeave(sh.ID, s, f.fence) })
		if obstacle != nil {
			gone = false
			continue
		}
		if err := k.changeHosts(ctx, sh.ID, s, k.won.DropStore); err != nil {
			return false, err
		}
		k.log.Info("a store has left a shard", "shard", sh.ID, "store", s)
	}
	return gone, nil
}

// pass runs the schedulers once and starts their operations.
func (k *coordinator) pass(ctx context.Context, now time.Time) error {
	in := k.input()
	if err := k.dropFinishedRequests(ctx, now); err != nil {
		return err
	}
	began := time.Now()
	for _, op := range schedule.Pass(in) {
		if err := k.startOperation(ctx, op, now); err != nil {
			return err
		}
	}
	k.metrics.pass.Observe(time.Since(began).Seconds())
	k.noteDrains(now)
	k.updateFindings(now)
	return nil
}

func (k *coordinator) startOperation(ctx context.Context, op *operator.Operation, now time.Time) error {
	if err := k.reserveNumbers(ctx); err != nil {
		return err
	}
	if err := k.placing.controller.Take(op, now); err != nil {
		return meta.Refuse("%v", err)
	}
	k.metrics.operators.WithLabelValues(op.By, "begun").Inc()
	k.log.Info("operation started", "number", op.Number, "shard", op.Shard, "by", op.By, "from", op.From, "to", op.To, "why", op.Why)
	return nil
}

// reserveNumbers keeps operation numbers unique across leaders: a user may cancel by a number
// that an earlier leader gave.
func (k *coordinator) reserveNumbers(ctx context.Context) error {
	const atOnce = 100
	p := &k.placing
	if p.controller.Last() < p.numbered {
		return nil
	}
	last, err := k.won.ReserveOperators(ctx, atOnce)
	if err != nil {
		return err
	}
	p.controller.CountFrom(last)
	p.numbered = last + atOnce
	return nil
}

func (k *coordinator) logEnd(r operator.Record) {
	outcome, _, _ := strings.Cut(r.Outcome, ":")
	switch {
	case strings.HasPrefix(outcome, "timed out"), strings.HasPrefix(outcome, "cancelled"), outcome == operator.Done:
	default:
		outcome = "given up"
	}
	k.metrics.operators.WithLabelValues(r.By, outcome).Inc()
	k.log.Info("operation ended", "number", r.Number, "shard", r.Shard, "outcome", r.Outcome, "after", r.Ended.Sub(r.Began).Round(time.Millisecond))
}

// input is what the schedulers look at.
func (k *coordinator) input() schedule.Input {
	return schedule.Input{
		Picture:    k.placing.picture,
		Rules:      k.placing.rules,
		Controller: k.placing.controller,
		Paused:     func(name string) bool { return k.paused(everything) || k.paused(name) },
		Requests:   k.adminRequests(),
	}
}

// everything is the name under which all schedulers are paused at once.
const everything = "all"

func (k *coordinator) paused(name string) bool {
	until, paused := k.placing.steering.GetPaused()[name]
	return paused && (until == 0 || k.placing.picture.At.UnixMilli() < until)
}

// errNoPicture means that the term has no picture yet.
var errNoPicture = errors.New("this placement driver has only just begun to lead; ask again")
