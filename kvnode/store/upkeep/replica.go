package upkeep

import (
	"github.com/miruvor/miruvor/internal/fitness"
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
)

// Task is one kind of background work at one replica. It proceeds in steps of one command each, and in a step
// the worker calls the methods in the order below. Steps of one task never overlap, so a Search may leave its
// result in a field of the task for Command to read.
type Task interface {
	// Due reports whether there may be work. It must be cheap and change nothing.
	Due() bool
	// Begin starts a step. It returns nil if the command does not depend on the shard's data.
	Begin() Search
	// Command returns what to propose, or nil to end the step.
	Command() *command.Command
	// Done receives the proposal, applied or failed, and reports whether the next step should start at once.
	Done(p *fsm.Proposal) (again bool)
}

// Search reads a shard's data to plan a command. It runs on the applier, between two batches.
type Search func(m *fsm.Machine) error

// Host runs the searches and proposals of one replica's background tasks.
type Host interface {
	// Leads reports whether the replica still runs and is the leader.
	Leads() bool
	// Ended reports whether the shard has split.
	Ended() bool
	// Conditions returns what is wrong with the replica or its store.
	Conditions() fitness.Conditions
	// Search runs the given search on the applier, and then calls the callback done on the worker. If the search
	// fails, the host stops the replica instead. The argument doing describes the work for the error message.
	Search(doing string, search Search, done func())
	// Propose proposes a command, and calls done in a later turn of the worker.
	Propose(c command.Command, done func(*fsm.Proposal))
}

// Shard is what the tasks of this package know of a replica's shard.
type Shard interface {
	// Now is the leader's time in Unix milliseconds.
	Now() uint64
	// NextExpiry is a time before which no record expires.
	NextExpiry() uint64
	// CountExpired adds the keys that a proposal has removed to the statistics of their namespaces.
	CountExpired(p *fsm.Proposal)
	// Level is the feature level that the shard has applied.
	Level() level.Level
	// MembersSupport reports whether the stores of all members can run a level.
	MembersSupport(l level.Level) bool
}

type kind int

const (
	expiring kind = iota
	reclaiming
	trimming
	counting
	raising
	kinds
)

// rules says for each kind of background work when it may run, and how its failure is described.
var rules = [kinds]struct {
	// doing completes "store 1 cannot ..." when the search fails.
	doing string
	// exclusive allows one step at a time for the whole worker, instead of one for each replica. An exclusive task
	// must have no Search. If its replica stopped during the search, the step would never end, and would block all
	// other replicas.
	exclusive bool
	// readsNoData lets the work go on at a replica whose data is damaged or whose disk is behind.
	readsNoData bool
}{
	expiring:   {doing: "read the index of expiries"},
	reclaiming: {doing: "read the garbage of collections"},
	trimming:   {doing: "read the history of changes"},
	counting:   {exclusive: true},
	raising:    {readsNoData: true},
}

// Replica holds the tasks of one replica.
type Replica struct {
	runner *Runner
	id     ident.ShardID
	host   Host
	tasks  [kinds]Task
	busy   [kinds]bool // a step is in progress

	reclaim reclaim
	count   count
}

// NewReplica returns the tasks of a replica that begins to run. The argument trim is the task that trims the
// replica's history of changes.
func (u *Runner) NewReplica(id ident.ShardID, host Host, shard Shard, trim Task) *Replica {
	r := &Replica{
		runner: u, id: id, host: host,
		reclaim: reclaim{config: &u.config, shard: shard}, count: count{stepBytes: u.config.CountStepBytes},
	}
	r.tasks = [kinds]Task{
		expiring: &expiry{shard: shard}, reclaiming: &r.reclaim, trimming: trim, counting: &r.count, raising: raise{u, shard},
	}
	return r
}

// Tick starts to remove expired records and the nodes of deleted collections. The worker calls it only while the
// replica is awake. Waiting for a tick lets one command clean up after many writes.
func (r *Replica) Tick() {
	r.start(expiring)
	r.start(reclaiming)
}

// NeedsTicks reports whether Tick has work, in which case the replica must not quiesce.
func (r *Replica) NeedsTicks() bool { return r.pending(expiring) || r.pending(reclaiming) }

// pending reports whether the replica has work of a kind, even if it may not do that work now.
func (r *Replica) pending(k kind) bool { return r.isResponsible() && (r.busy[k] || r.tasks[k].Due()) }

// isResponsible reports whether the replica leads a shard that has not split. A shard that has split refuses every
// command.
func (r *Replica) isResponsible() bool { return r.host.Leads() && !r.host.Ended() }

// isFit reports whether the conditions of the replica allow this kind of work. Damaged data, for example, does not: a
// command that meets the damage stays in the log and blocks all later entries. That would stop a shard whose only
// copy is damaged but still serves (R72). A disk that is almost full allows the work, most of which frees space.
func (r *Replica) isFit(k kind) bool {
	conditions := r.host.Conditions()
	if rules[k].readsNoData {
		conditions &= fitness.Stopping
	}
	return !conditions.Blocks(fitness.Upkeep)
}

// start begins a step if one is due and allowed, and reports whether it did.
func (r *Replica) start(k kind) bool {
	if r.busy[k] || r.runner.taken[k] || !r.pending(k) || !r.isFit(k) {
		return false
	}
	r.setBusy(k, true)
	if search := r.tasks[k].Begin(); search != nil {
		r.host.Search(rules[k].doing, search, func() { r.propose(k) })
	} else {
		r.propose(k)
	}
	return true
}

// propose proposes the command of a task. It first checks again that the replica may do the work, because the
// replica's state may have changed during the search.
func (r *Replica) propose(k kind) {
	c := r.tasks[k].Command()
	if c == nil || !r.isResponsible() || !r.isFit(k) {
		r.setBusy(k, false)
		return
	}
	r.host.Propose(*c, func(p *fsm.Proposal) { r.complete(k, p) })
}

// complete ends a step. A failed proposal is retried only at a later tick. An immediate retry would spin, because a
// leader fails proposals at once while it transfers its leadership.
func (r *Replica) complete(k kind, p *fsm.Proposal) {
	r.setBusy(k, false)
	switch again := r.tasks[k].Done(p); {
	case !again || p.Failure != nil:
	case rules[k].exclusive:
		r.runner.sweep(k, 1)
	default:
		r.start(k)
	}
}

func (r *Replica) setBusy(k kind, busy bool) {
	r.busy[k] = busy
	r.runner.taken[k] = busy && rules[k].exclusive
}
