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
	// passInterval is how often all shards are looked at, stride how often
	// operators under way are.
	passInterval = time.Second
	stride       = 200 * time.Millisecond
)

// placing is what the keeper knows of where replicas should be.
type placing struct {
	controller *operator.Controller
	// numbered is the greatest number that may be given to an operator.
	numbered uint64
	steering meta.Steering
	rules    placement.Rules
	// ignored are the stored settings that have no effect, with the cause.
	ignored map[string]error
	// picture is the latest.
	picture *cluster.Picture
	// looked is when the last look began, and cost how long it took: looking
	// takes a tenth of the keeper's time at most.
	looked time.Time
	cost   time.Duration
	passed time.Time
	// nextRefresh is the earliest time at which a query takes a new picture.
	nextRefresh time.Time
	// farewells are the fences under which stores leave shards.
	farewells map[ident.ShardID]farewell
	// drains is what each drained store had when its drain was first seen.
	drains map[ident.StoreID]drain
}

// farewell is the fence behind which stores leave a shard. It was given after
// the last operator that wanted any of them.
type farewell struct {
	fence  *metapb.Fence
	stores []ident.StoreID
}

// drain is how far a store was from empty, and when.
type drain struct {
	began time.Time
	bytes float64
}

func newPlacing() placing {
	return placing{
		controller: operator.NewController(),
		rules:      placement.Rules{}.WithDefaults(),
		farewells:  make(map[ident.ShardID]farewell),
		drains:     make(map[ident.StoreID]drain),
	}
}

// due reports whether something is under way that should be looked at again.
func (p *placing) due(now time.Time) bool {
	return now.Sub(p.looked) > 10*p.cost && (len(p.controller.Running()) > 0 || len(p.farewells) > 0)
}

// place moves on what is under way, and once a second looks whether more should
// be.
func (k *keeper) place(ctx context.Context, now time.Time) error {
	k.placing.looked = now
	defer func() { k.placing.cost = time.Since(now) }()
	k.see(func(v *cluster.View) { k.placing.picture = v.Picture(now) })
	acts, ended := k.placing.controller.Advance(k.placing.picture)
	for _, r := range ended {
		k.logEnd(r)
	}
	orders, err := k.act(ctx, acts)
	if err != nil {
		return err
	}
	if err := k.bidFarewell(ctx, orders); err != nil {
		return err
	}
	k.see(func(v *cluster.View) { v.Order(orders) })
	if len(orders) > 0 {
		k.orders.ring()
	}
	if now.Sub(k.placing.passed) >= passInterval {
		k.placing.passed = now
		return k.pass(ctx, now)
	}
	return nil
}

// act promises what is to be promised, and returns what is to be ordered.
func (k *keeper) act(ctx context.Context, acts []*operator.Act) (map[ident.StoreID][]*pdpb.Order, error) {
	orders := map[ident.StoreID][]*pdpb.Order{}
	for _, act := range acts {
		if act.Host != 0 {
			if err := k.changeHosts(ctx, act.Shard, act.Host, k.won.AddStore); err != nil {
				return nil, err
			}
			continue
		}
		if change := act.Order.GetChange(); change != nil {
			k.see(func(v *cluster.View) { change.Fence = v.NextFence() })
		}
		act.Order.Shard = k.shards[act.Shard].Shard
		orders[act.To] = append(orders[act.To], act.Order)
	}
	return orders, nil
}

// changeHosts adds a store to a shard's S or drops it.
func (k *keeper) changeHosts(ctx context.Context, id ident.ShardID, store ident.StoreID,
	change func(context.Context, meta.Shard, ident.StoreID) (meta.Shard, error),
) error {
	changed, err := change(ctx, k.shards[id], store)
	if err != nil {
		return err
	}
	k.see(func(v *cluster.View) { k.promise(v, changed) })
	k.announce()
	return nil
}

// bidFarewell lets stores leave the S of shards of which they are no members,
// and which nobody wants them to be: first a fence is raised, so that no order
// on its way brings them back, then the promise goes, and the data follow.
func (k *keeper) bidFarewell(ctx context.Context, orders map[ident.StoreID][]*pdpb.Order) error {
	for i := range k.placing.picture.Shards {
		sh := &k.placing.picture.Shards[i]
		leavers := k.leavers(sh)
		if len(leavers) == 0 {
			delete(k.placing.farewells, sh.ID)
			continue
		}
		f, known := k.placing.farewells[sh.ID]
		if !known || slices.ContainsFunc(leavers, func(s ident.StoreID) bool { return !slices.Contains(f.stores, s) }) {
			k.see(func(v *cluster.View) { f.fence = v.NextFence() })
		}
		// Who has left is not among them any more: if it was wanted again and is to
		// leave once more, what was ordered meanwhile needs a fence behind it.
		f.stores = leavers
		k.placing.farewells[sh.ID] = f
		gone, err := k.letGo(ctx, sh, f, leavers)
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

// leavers are the stores that are promised to a shard for nothing.
func (k *keeper) leavers(sh *cluster.ShardInfo) []ident.StoreID {
	if sh.Barred != "" || sh.Leader == 0 || sh.Joint || len(sh.Hosts) == len(sh.Peers) {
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

// letGo drops from S those that may leave, and reports whether all have.
func (k *keeper) letGo(ctx context.Context, sh *cluster.ShardInfo, f farewell, leavers []ident.StoreID) (gone bool, err error) {
	gone = true
	for _, s := range leavers {
		var obstacle error
		k.see(func(v *cluster.View) { obstacle = v.MayLeave(sh.ID, s, f.fence) })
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

// pass looks at all shards once and takes on what the schedulers plan.
func (k *keeper) pass(ctx context.Context, now time.Time) error {
	in := k.input()
	if err := k.dropSettled(ctx, now); err != nil {
		return err
	}
	began := time.Now()
	for _, op := range schedule.Pass(in) {
		if err := k.takeOn(ctx, op, now); err != nil {
			return err
		}
	}
	k.metrics.pass.Observe(time.Since(began).Seconds())
	k.noteDrains(now)
	k.review(now)
	return nil
}

func (k *keeper) takeOn(ctx context.Context, op *operator.Operator, now time.Time) error {
	if err := k.reserveNumbers(ctx); err != nil {
		return err
	}
	if err := k.placing.controller.Take(op, now); err != nil {
		return meta.Refuse("%v", err)
	}
	k.metrics.operators.WithLabelValues(op.By, "begun").Inc()
	k.log.Info("operator", "number", op.Number, "shard", op.Shard, "by", op.By, "from", op.From, "to", op.To, "why", op.Why)
	return nil
}

// reserveNumbers sees to it that no two operators ever have one number, whoever
// leads: people name an operator by it, and may have read it under another driver.
func (k *keeper) reserveNumbers(ctx context.Context) error {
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

func (k *keeper) logEnd(r operator.Record) {
	outcome, _, _ := strings.Cut(r.Outcome, ":")
	switch {
	case strings.HasPrefix(outcome, "timed out"), strings.HasPrefix(outcome, "cancelled"), outcome == operator.Done:
	default:
		outcome = "given up"
	}
	k.metrics.operators.WithLabelValues(r.By, outcome).Inc()
	k.log.Info("operator ended", "number", r.Number, "shard", r.Shard, "outcome", r.Outcome, "after", r.Ended.Sub(r.Began).Round(time.Millisecond))
}

// input is what the schedulers look at.
func (k *keeper) input() schedule.Input {
	return schedule.Input{
		Picture:    k.placing.picture,
		Rules:      k.placing.rules,
		Controller: k.placing.controller,
		Paused:     func(name string) bool { return k.paused(everything) || k.paused(name) },
		Wishes:     k.wishes(),
	}
}

// everything is the name under which all schedulers are paused at once.
const everything = "all"

func (k *keeper) paused(name string) bool {
	until, paused := k.placing.steering.GetPaused()[name]
	return paused && (until == 0 || k.placing.picture.At.UnixMilli() < until)
}

// errNoPicture means that the term is too young to know anything.
var errNoPicture = errors.New("this placement driver has only just begun to lead; ask again")
