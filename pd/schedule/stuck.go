package schedule

import (
	"fmt"
	"math"
	"slices"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/health"
	"github.com/miruvor/miruvor/pd/placement"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// This file finds what an administrator has asked for, and the schedulers cannot do. It has no rules of its own. It
// lets the schedulers try in a trial, a pass whose plans are discarded, and repeats what they say.

// Stuck describes a store that should become empty, because it is being drained or has the weight 0, and cannot.
type Stuck struct {
	Store    ident.StoreID
	Draining bool
	// Shards counts the shards that the store cannot leave. Why gives the reason for Shard, the first of them.
	Shards int
	Shard  ident.ShardID
	Why    string
	// Passing says that the only obstacles are states that usually pass by themselves, such as a joint configuration.
	Passing bool
}

// FindStuck returns the stores that cannot become empty at present.
func FindStuck(in Input) []Stuck {
	all := tryToEmptyAll(in)
	if len(all) == 0 {
		return nil
	}
	lasting := tryToEmptyAll(calm(in))
	for i := range all {
		stuck := &all[i]
		j := slices.IndexFunc(lasting, func(s Stuck) bool { return s.Store == stuck.Store })
		stuck.Passing = j < 0
		if j >= 0 {
			stuck.Shard, stuck.Why = lasting[j].Shard, lasting[j].Why
		}
	}
	return all
}

func tryToEmptyAll(in Input) []Stuck {
	if !in.Survey.Settled || !slices.ContainsFunc(in.Survey.Stores, shouldEmpty) {
		return nil
	}
	ps := openTrial(in)
	var all []Stuck
	for at, store := range ps.Stores {
		if !shouldEmpty(store) {
			continue
		}
		if stuck := ps.tryToEmpty(at); stuck.Shards > 0 {
			all = append(all, stuck)
		}
	}
	return all
}

// shouldEmpty leaves out a store of weight 0 that is gone, because its replicas are a matter for repair.
func shouldEmpty(s cluster.StoreInfo) bool { return s.Draining || (s.Weight <= 0 && !s.Gone()) }

// openTrial returns a pass without limits on concurrent work, because these only delay a move. A trial thus plans all
// moves at once, and notices if the room suffices for each replica, but not for all.
func openTrial(in Input) *pass {
	in.Rules = withoutLimits(in.Rules)
	return open(in)
}

func withoutLimits(r placement.Rules) placement.Rules {
	r.Operations, r.StoreIncoming, r.StoreOutgoing, r.StoreTransfers = math.MaxInt32, math.MaxInt32, math.MaxInt32, math.MaxInt32
	return r
}

func (ps *pass) tryToEmpty(at int) Stuck {
	store := &ps.Stores[at]
	stuck := Stuck{Store: store.ID, Draining: store.Draining}
	targets := ps.byLoad()
	ps.probes = maxProbes // Each store has its own, so that the drain of a whole zone cannot hide a later store.
	for i := range ps.Shards {
		sh := &ps.Shards[i]
		try := func() { ps.tryToLeave(i, at, targets) }
		switch {
		case ps.probes < 0:
			return stuck
		case sh.Peer(store.ID) != nil && ps.isStuck(i, try):
		case store.Draining && sh.Leaving(store.ID) && !ps.busy[i] && !ps.mayDropHosts(sh):
			try = func() { ps.mayDropHosts(sh) }
		default:
			continue
		}
		if stuck.Shards == 0 {
			stuck.Shard, stuck.Why = sh.ID, ps.reasonOf(sh, try)
		}
		stuck.Shards++
	}
	return stuck
}

// tryToLeave lets the responsible scheduler move the replica of shard i off a store.
func (ps *pass) tryToLeave(i, at int, targets []int) {
	store := &ps.Stores[at]
	switch {
	case store.Draining && ps.runs(drainScheduler) && ps.idle(i):
		ps.evacuate(i, store.ID)
	case !store.Draining && ps.runs(balanceScheduler) && ps.idle(i):
		ps.moveAnywhere(i, at, targets)
	}
}

// runs reports whether a scheduler is not paused.
func (ps *pass) runs(scheduler string) bool {
	return !ps.paused(scheduler) || ps.say("the scheduler %s is paused", scheduler)
}

// isStuck reports whether a shard has no operation or split, even after a scheduler has tried to plan one.
func (ps *pass) isStuck(i int, try func()) bool {
	if ps.busy[i] || ps.Shards[i].Split.Running {
		return false
	}
	try()
	return !ps.busy[i]
}

// mayDropHosts reports whether a shard's former members can leave its record, which needs every voter (R23).
func (ps *pass) mayDropHosts(sh *cluster.ShardInfo) bool {
	if sh.Leader == 0 {
		return ps.say("it has no leader")
	}
	for i := range sh.Peers {
		switch p := &sh.Peers[i]; {
		case p.Votes() && (!p.Live || p.Stalled):
			return ps.say("the replica has moved, but the voter on store %v has not synced that change", p.Store())
		case p.Votes() && p.Suspended:
			return ps.say("the replica has moved, but its copy stays while that on store %v is damaged", p.Store())
		}
	}
	return true
}

// reasonOf repeats a failed attempt. It returns the scheduler's last remark, and why the filters refused the stores.
func (ps *pass) reasonOf(sh *cluster.ShardInfo, try func()) string {
	ps.note = &Note{}
	try()
	remarks := ps.note.Remarks
	ps.note = nil
	var reason, refusals string
	for _, r := range remarks {
		reason = r.Text
		if r.Candidates != nil {
			refusals = ps.refusalsOf(sh, r.Candidates)
		}
	}
	return reason + refusals
}

// refusalsOf says in parentheses why the stores outside a shard were refused. It returns "" if all were accepted.
func (ps *pass) refusalsOf(sh *cluster.ShardInfo, verdicts []placement.Verdict) string {
	verdicts = slices.DeleteFunc(verdicts, func(v placement.Verdict) bool {
		return sh.Peer(v.Store) != nil || ps.Store(v.Store).State == metapb.StoreState_STORE_STATE_REMOVED
	})
	if len(verdicts) == 0 {
		return " (every store has a replica of the shard)"
	}
	verdicts = slices.DeleteFunc(verdicts, func(v placement.Verdict) bool { return v.Filter == "" })
	if len(verdicts) == 0 {
		return ""
	}
	return " (" + placement.Refusals(verdicts) + ")"
}

// Obstacle says how many shards the store cannot leave, and why.
func (s Stuck) Obstacle() string {
	if s.Shards == 1 {
		return fmt.Sprintf("it cannot leave shard %v: %s", s.Shard, s.Why)
	}
	return fmt.Sprintf("it cannot leave %s, such as shard %v: %s", plural.Of(s.Shards, "shard"), s.Shard, s.Why)
}

// Issue returns the entry for cluster health. That of the weight 0 is only a note, because this weight also serves to
// keep the leaders off a store whose replicas are needed.
func (s Stuck) Issue() health.Issue {
	if s.Draining {
		return health.Issue{
			Kind: pdpb.FindingDrainStuck, Store: s.Store, Shard: s.Shard,
			What: fmt.Sprintf("the drain of store %v cannot end, because %s", s.Store, s.Obstacle()),
			Todo: fmt.Sprintf("remove that obstacle, add a store, or cancel the drain with `miructl store undrain %v`", s.Store),
		}
	}
	return health.Issue{
		Kind: pdpb.NoticeReplicasStay, Notice: true, Store: s.Store, Shard: s.Shard,
		What: fmt.Sprintf("store %v has the weight 0, but %s", s.Store, s.Obstacle()),
		Todo: fmt.Sprintf("remove that obstacle, add a store, or run `miructl store weight %v auto`", s.Store),
	}
}

// WhyRequestWaits says why no operation starts for an administrator's request, or "" if only the limits delay it.
func WhyRequestWaits(in Input, r AdminRequest) string {
	ps := openTrial(in)
	i := ps.Index(r.Shard)
	if i < 0 {
		return ""
	}
	reason := ps.reasonOf(&ps.Shards[i], func() {
		if ps.runs(adminScheduler) && ps.idle(i) {
			ps.grant(i, r)
		}
	})
	if len(ps.planned) > 0 {
		return ""
	}
	return reason
}

// findUnisolated reports the shards that break placement.isolation, if repair cannot move their replicas apart.
func findUnisolated(in Input) []health.Issue {
	if in.Rules.Isolation == "" {
		return nil
	}
	ps := openTrial(in)
	shards := 0
	var first string
	for i := 0; i < len(ps.Shards) && ps.probes >= 0; i++ {
		sh, try := &ps.Shards[i], func() { ps.repair(i) }
		if !ps.breaksIsolation(sh) || !ps.healthy(sh) || !ps.idle(i) || !ps.isStuck(i, try) {
			continue
		}
		if shards == 0 {
			first = fmt.Sprintf("for shard %v, %s", sh.ID, ps.reasonOf(sh, try))
		}
		shards++
	}
	if shards == 0 {
		return nil
	}
	return []health.Issue{{
		What: fmt.Sprintf("%s several replicas in one %s, against placement.isolation; %s",
			plural.Choose(shards, "shard keeps", "shards keep"), in.Rules.Isolation, first),
		Todo: fmt.Sprintf("add a store in another %s, or change the labels or the setting", in.Rules.Isolation),
	}}
}

func (ps *pass) breaksIsolation(sh *cluster.ShardInfo) bool {
	var buffer [8]ident.StoreID
	voters := otherVoters(sh, 0, buffer[:0])
	return slices.ContainsFunc(voters, func(id ident.StoreID) bool {
		at := ps.Place(id)
		return at >= 0 && ps.Clashes(at, voters)
	})
}
