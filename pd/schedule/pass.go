package schedule

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/operation"
	"github.com/miruvor/miruvor/pd/placement"
)

// Scheduler plans changes of shards for one purpose, such as repair or balance.
type Scheduler struct {
	Name, About string
	// plan plans this scheduler's operations. It is nil for the split scheduler, because splits are planned
	// separately, by Splits.
	plan func(*pass)
	// explainShard and explainStore write this scheduler's part of the output of `miructl scheduler why`, for one
	// shard or one store. Either function may be nil.
	explainShard func(*pass, *cluster.ShardInfo)
	explainStore func(*pass, int)
}

// All lists the schedulers in the order of their importance.
func All() []Scheduler {
	return []Scheduler{
		{adminScheduler, "carries out the shard changes that an administrator requested", planRequests, explainRequests, nil},
		{"repair", "keeps every shard at its target number of live, isolated voters", planRepair, explainRepair, nil},
		{drainScheduler, "empties stores that are being drained", planDrain, explainDrain, explainDrainOf},
		{LocalityScheduler, "moves leaders near the routers that send most of their requests", planLocality, explainLocality, explainLocalityOf},
		{leadersScheduler, "balances leaders across stores, and moves them off slow stores", planLeaders, explainLeaders, explainLeadersOf},
		{balanceScheduler, "balances replicas in proportion to the disks, and moves them off full ones", planBalance, explainBalance, explainBalanceOf},
		{"hot", "moves traffic off hot stores", planHot, explainHot, explainHotOf},
		{
			SplitScheduler, "splits shards that are large, have several busy namespaces, or are too few for the stores, if split.auto is on",
			nil, explainSplit, explainSplitOf,
		},
	}
}

// Known reports whether there is a scheduler of that name.
func Known(name string) bool {
	return slices.ContainsFunc(All(), func(s Scheduler) bool { return s.Name == name })
}

// Input is everything that the schedulers need for one run.
type Input struct {
	Survey     *cluster.Survey
	Rules      placement.Rules
	Controller *operation.Controller
	// Paused reports whether the named scheduler is paused, and so must plan nothing.
	Paused   func(name string) bool
	Requests []AdminRequest
	// History is the load that was observed before this survey. Nil counts as an empty history.
	History *History
	// Locality says which stores are near the routers that use each shard. Several schedulers use it to keep leaders
	// near these routers. It must be empty while the locality scheduler is paused, so that the pause turns this
	// preference off everywhere.
	Locality Locality
	// Shrinking is the result of [Shrinkage.Observe] for this survey.
	Shrinking bool
	// MaySplit returns an error if a shard's current state rules out any split, automatic or manual. It may be nil if
	// the field History is nil, because no splits are planned then.
	MaySplit func(ident.ShardID) error
}

// Pass runs all schedulers that are not paused, and returns the operations to start, the most important first. It
// plans nothing until the stores have reported their state to this driver. Shard splits are planned separately, by
// the function Splits.
func Pass(in Input) []*operation.Operation {
	if !in.Survey.Settled {
		return nil
	}
	ps := open(in)
	for _, s := range All() {
		if s.plan != nil && !ps.paused(s.Name) {
			ps.by, ps.probes = s.Name, maxProbes
			s.plan(ps)
		}
	}
	return ps.planned
}

// pass holds the state of one run of the schedulers over all shards.
type pass struct {
	*placement.PlanContext
	by         string // the name of the scheduler that is planning now
	controller *operation.Controller
	requests   []AdminRequest
	history    *History
	locality   Locality
	shrinking  bool
	maySplit   func(ident.ShardID) error
	isPaused   func(name string) bool
	// busy marks, by index, the shards that have an operation or were given one in this pass.
	busy    []bool
	planned []*operation.Operation
	// note collects the schedulers' decisions for `miructl scheduler why`. It is nil during normal scheduling.
	note *Note
	// probes is how many more search steps the current scheduler may take in this run. The limit bounds the time that
	// is spent on searching when no useful move exists.
	probes int
	// coldRate is a number of request units per second. A shard with no more traffic than this counts as almost idle.
	coldRate float64

	// held[i] lists the shards that have a replica on store i, and led[i] lists the shards that store i leads. Stores
	// and shards are given by index. The method shardsOf builds both lists on first use.
	held, led [][]int32
	// taken caches the results of [pass.takenDomains] by store.
	taken map[int]map[int]int
	// sender has the shards, by index, whose repair needs a snapshot. See [senders].
	sender map[int32]sender
}

func open(in Input) *pass {
	ps := &pass{
		PlanContext: placement.NewPlanContext(in.Survey, in.Rules),
		controller:  in.Controller,
		requests:    in.Requests,
		history:     cmp.Or(in.History, &History{}),
		locality:    in.Locality,
		shrinking:   in.Shrinking,
		maySplit:    in.MaySplit,
		isPaused:    in.Paused,
		busy:        make([]bool, len(in.Survey.Shards)),
		probes:      maxProbes,
		taken:       map[int]map[int]int{},
		sender:      map[int32]sender{},
	}
	in.Controller.Book(ps.PlanContext)
	for i := range ps.Shards {
		ps.busy[i] = in.Controller.On(ps.Shards[i].ID) != nil
		ps.coldRate += coldShare * ps.Shards[i].Heat / float64(len(ps.Shards))
	}
	return ps
}

func (ps *pass) paused(scheduler string) bool { return ps.isPaused != nil && ps.isPaused(scheduler) }

// idle reports whether shard i is free for a new operation: it has a leader, nothing blocks it, and no other change
// is under way.
func (ps *pass) idle(i int) bool {
	sh := &ps.Shards[i]
	switch {
	case sh.Blocked != "":
		return ps.say("shard %v: %s", sh.ID, sh.Blocked)
	case sh.Leader == 0:
		return ps.say("shard %v has no leader: it cannot be changed", sh.ID)
	case sh.Joint:
		return ps.say("shard %v is in a joint configuration", sh.ID)
	case ps.busy[i]:
		return ps.say("shard %v already has an operation", sh.ID)
	}
	return true
}

// The method "add" plans an operation that moves the replicas and the leader of shard i to the given stores. It
// returns false if the change is impossible or unnecessary, or would exceed the limits on concurrent operations.
func (ps *pass) add(i int, to operation.Layout, urgent bool, why string, args ...any) bool {
	sh := &ps.Shards[i]
	op, err := operation.New(ps.Survey, sh, to, ps.by, "")
	if err != nil {
		return ps.say("cannot be: %v", err)
	}
	if len(op.Steps) == 0 {
		return false
	}
	op.Urgent = urgent
	if s, found := ps.sender[int32(i)]; found && op.Moves() && to.Has(op.From.Leader) {
		if id := ps.Stores[s.at].ID; id != op.From.Leader && to.Has(id) {
			op.SendFrom(id)
		}
	}
	if !op.Fits(ps.PlanContext, sh) {
		return ps.say("the limits leave no room for it at the moment")
	}
	op.Why = fmt.Sprintf(why, args...)
	op.Book(ps.PlanContext, sh)
	ps.busy[i] = true
	ps.planned = append(ps.planned, op)
	ps.say("plans: %s", op.Why)
	return true
}

// full reports whether the limit on concurrent operations is reached. Work that is not urgent may use only half of
// that limit.
func (ps *pass) full(urgent bool) bool {
	limit := ps.Rules.Operations
	if !urgent {
		limit = max(1, limit/2)
	}
	return ps.Operations >= limit
}

// probe counts one step of the current scheduler's search for moves. It returns false once the scheduler has exceeded
// its limit of steps for this run.
func (ps *pass) probe() bool {
	ps.probes--
	return ps.probes >= 0
}

// shardsOf returns the shards of each store.
func (ps *pass) shardsOf() (held, led [][]int32) {
	if ps.held != nil {
		return ps.held, ps.led
	}
	ps.held, ps.led = make([][]int32, len(ps.Stores)), make([][]int32, len(ps.Stores))
	for i := range ps.Shards {
		sh := &ps.Shards[i]
		for j := range sh.Peers {
			at := ps.Place(sh.Peers[j].Store())
			if at < 0 {
				continue
			}
			ps.held[at] = append(ps.held[at], int32(i))
			if sh.Peers[j].ID == sh.Leader {
				ps.led[at] = append(ps.led[at], int32(i))
			}
		}
	}
	return ps.held, ps.led
}

// movable reports whether a shard is healthy enough for an optional move, such as one for balance. The shard must
// have a leader, and no operation may be running or planned on it. All its replicas must be live voters that have
// caught up.
func (ps *pass) movable(i int) bool { return ps.movableBut(i, 0) }

// movableBut is like [pass.movable], but the voter on the given store may lag. A store whose disk is almost full stops
// taking entries, so its replicas do not catch up.
func (ps *pass) movableBut(i int, lagging ident.StoreID) bool {
	sh := &ps.Shards[i]
	if sh.Blocked != "" || sh.Leader == 0 || sh.Joint || ps.busy[i] {
		return false
	}
	for j := range sh.Peers {
		if p := &sh.Peers[j]; !p.Votes() || (!p.CaughtUp && p.Store() != lagging) {
			return false
		}
	}
	return true
}

// otherVoters lists the stores of a shard's voters, except the given store.
func otherVoters(sh *cluster.ShardInfo, leaver ident.StoreID, buffer []ident.StoreID) []ident.StoreID {
	kept := buffer[:0]
	for i := range sh.Peers {
		if p := &sh.Peers[i]; p.Votes() && p.Store() != leaver {
			kept = append(kept, p.Store())
		}
	}
	return kept
}
