package sim

import (
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
	pdoperation "github.com/miruvor/miruvor/pd/operation"
	pdplacement "github.com/miruvor/miruvor/pd/placement"
	"github.com/miruvor/miruvor/pd/schedule"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// In runs with schedulers, the real pd/schedule and pd/operation move the replicas, in place of the careless drivers of
// moves.go. schedulers_causes.go gives each scheduler work, and schedulers_checker.go checks that none lowers a shard's
// redundancy.

// SchedulerSeeds is the lowest seed whose run has the real schedulers. The range ends before TransactionSeeds.
const SchedulerSeeds = 1 << 48

const (
	// schedulerSpeed is how much faster the schedulers' clock runs, because they wait for tens of seconds.
	schedulerSpeed = 30
	// passEvery is the number of a driver's rounds from one pass of the schedulers to the next.
	passEvery = 3
	// settleRounds is how many rounds a new driver waits for the reports of all stores.
	settleRounds = 25
)

// drawSchedulers draws the parameters of a run with schedulers. In a third of them shards split too, and another
// third has the scene of [heldUpRemoval].
func (s *shape) drawSchedulers(w *World) {
	s.schedulers, s.moves, s.early, s.quorumLoss, s.largeValues = true, true, false, false, false
	s.stores, s.shards, s.replicas, s.clients, s.members = pick(w, 4, 4, 5), pick(w, 2, 4, 7), 3, 2, nil
	for range s.shards {
		s.members = append(s.members, w.rng.Perm(s.stores)[:s.replicas])
	}
	switch w.seed % 3 {
	case 0:
		s.drawSplits(w)
	case 1:
		s.stores, s.shards, s.members = 4, 1, [][]int{w.rng.Perm(4)[:s.replicas]}
	}
}

// planner is what a driver keeps for its schedulers during its term.
type planner struct {
	controller *pdoperation.Controller
	history    schedule.History
	locality   schedule.Locality
}

// schedule does what the coordinator of a real placement driver does in each round: it advances the operations and
// the removals, and runs the schedulers.
func (d *driver) schedule() {
	w := d.pd.world
	survey := d.view.Survey(w.wallTime())
	survey.At = survey.At.Add((schedulerSpeed - 1) * w.now.duration())
	survey.Settled = survey.Settled || (survey.Obstacle == cluster.AwaitsReports && d.rounds > settleRounds)
	w.causes.paint(survey)
	acts, ended := d.planner.controller.Advance(survey)
	for _, r := range ended {
		w.tracef("%s has ended its operation on shard %v: %s", r.By, r.Shard, r.Message())
		if r.Outcome == pdoperation.Done {
			w.causes.done[r.By]++
		}
	}
	d.act(survey, acts)
	d.dropLeavers(survey)
	if !d.dead && d.rounds%passEvery == 0 {
		d.pass(survey)
	}
}

func (d *driver) act(survey *cluster.Survey, acts []*pdoperation.Act) {
	instructions := map[ident.StoreID][]*pdpb.Order{}
	for _, act := range acts {
		record := d.known[act.Shard-1].Shard
		if act.Host != 0 {
			if !d.dead {
				d.writeStores(act.Shard, append(slices.Clone(record.Stores), uint64(act.Host)))
			}
			continue
		}
		if change := act.Instruction.GetChange(); change != nil {
			change.Fence = d.view.NextFence()
			d.pd.world.checkPlannedChange(survey.Shard(act.Shard), change)
		}
		act.Instruction.Shard = record
		instructions[act.To] = append(instructions[act.To], act.Instruction)
	}
	d.view.SetInstructions(instructions)
}

// dropLeavers takes the stores that a shard no longer needs out of its record.
func (d *driver) dropLeavers(survey *cluster.Survey) {
	for i := range survey.Shards {
		sh := &survey.Shards[i]
		s, op := d.shardState(sh.ID), d.planner.controller.On(sh.ID)
		if s.leader == nil || sh.Joint {
			continue
		}
		for _, store := range sh.Hosts {
			if !sh.Leaving(store) || (op != nil && op.Wants(store)) {
				delete(s.move.leaving, store)
			} else if !d.dead && slices.Equal(s.stores, d.known[sh.ID-1].Stores) {
				d.dropStore(s, store)
			}
		}
	}
}

func (d *driver) pass(survey *cluster.Survey) {
	w, p := d.pd.world, &d.planner
	rules := pdplacement.Rules{Replicas: w.shape.replicas, SplitAutoOff: !w.shape.splits, SplitWindow: time.Second}.WithDefaults()
	p.history.Observe(survey, rules)
	p.locality = p.locality.Observe(survey, rules)
	in := schedule.Input{
		Survey: survey, Rules: rules, Controller: p.controller, History: &p.history, Locality: p.locality,
		Requests: w.causes.pending(survey), Paused: w.causes.isPaused,
		MaySplit: func(id ident.ShardID) error { return d.view.MaySplit(id, w.wallTime()) },
	}
	for _, op := range schedule.Pass(in) {
		w.tracef("%s takes shard %v from %v to %v: %s", op.By, op.Shard, op.From, op.To, op.Why)
		if err := p.controller.Take(op, survey.At); err != nil {
			w.fail("%v", err)
		}
	}
	for _, split := range schedule.Splits(in) {
		if !d.dead && len(d.pd.records) < w.shape.shards+2*maxSplits {
			d.beginSplit(split.Shard)
		}
	}
}
