package upkeep

import (
	"github.com/miruvor/miruvor/internal/fitness"
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/fsm"
)

// Task is one kind of background work at one replica, such as removing expired keys. A task works in steps, and
// proposes commands in each. The worker calls the methods below in order. Steps never overlap, so
// the task's fields can safely hold the state of the current step.
type Task interface {
	// Due reports whether there may be work. It must be cheap and change nothing.
	Due() bool
	// Begin starts a step of the task. It returns a function that searches the shard's data for work. That search runs
	// before Commands is called. Begin returns nil if the task needs no search.
	Begin() Search
	// Commands returns what the step proposes, which is nothing if there is no work.
	Commands() []command.Command
	// Done is called for each command that has been applied or has failed. It reports whether the next step should
	// follow at once.
	Done(p *fsm.Proposal) (again bool)
}

// Search looks through a shard's data for work that a background task must do. It runs on the applier, between two
// batches of log entries.
type Search func(m *fsm.Machine) error

// Host gives background tasks access to their replica, so that they can read its data and propose commands.
type Host interface {
	// Leads reports whether the replica still runs and is the leader.
	Leads() bool
	// Ended reports whether the shard has split.
	Ended() bool
	// Conditions returns what is wrong with the replica or its store.
	Conditions() fitness.Conditions
	// Search lets a background task read the replica's data. It runs the "search" function on the applier, and then
	// calls "done" on the worker. If the search fails, the replica is stopped instead. The first argument describes
	// the search for the error message.
	Search(doing string, search Search, done func())
	// Propose proposes a command to Raft. The callback gets the result in a later turn of the worker.
	Propose(c command.Command, done func(*fsm.Proposal))
}

// Shard is what the tasks of this package know of a replica's shard.
type Shard interface {
	// Now is the leader's time in Unix milliseconds.
	Now() uint64
	// NextExpiry returns the earliest time at which anything in the shard can expire, in Unix milliseconds. The
	// actual next expiry may be later.
	NextExpiry() uint64
	// CountExpired updates the namespaces' statistics after the given proposal has removed expired keys.
	CountExpired(p *fsm.Proposal)
	// Level is the feature level that the shard has applied.
	Level() level.Level
	// MembersSupport reports whether the stores of all the shard's replicas support the given feature level.
	MembersSupport(l level.Level) bool
	// ResetTarget returns the time to which the shard is to be set back now, or zero.
	ResetTarget() uint64
	// PendingReset returns the last reset of the shard's time, or zero if its [fsm.Redating] is known to have ended.
	PendingReset() fsm.TimeReset
	// LacksEarlyExpiry reports whether the next entry would record an [fsm.EarlyExpiry].
	LacksEarlyExpiry() bool
	// MajoritySync is the stage that the shard has applied.
	MajoritySync() command.MajoritySync
	// Term is the replica's Raft term.
	Term() uint64
	// Applied is the index of the last applied entry.
	Applied() uint64
	// LastIndex is the index of the last entry in the log.
	LastIndex() uint64
	// Version is that of the newest applied write.
	Version() uint64
	// Settled is the index up to which the leader and a majority of the voters have applied and synced the log.
	Settled() uint64
}

type kind int

const (
	expiring kind = iota
	reclaiming
	trimming
	counting
	rising
	raising
	settingMajority
	resetting
	redating
	kinds
)

// rules has one entry for each kind of background work. An entry holds the conditions for running the work, and a
// text for error messages.
var rules = [kinds]struct {
	// doing is the text for the error message if the task fails to read the shard's data. It completes the sentence
	// "store 1 cannot ...".
	doing string
	// exclusive means that only one of the worker's replicas may run this task at a time. Such a task must not return a
	// Search from Task.Begin. If the replica stopped during the Search, the task would never finish, and the other
	// replicas would wait forever.
	exclusive bool
	// readsNoData marks work that does not read the shard's data. Such work may run even if the data is corrupt or
	// the engine's writes are stalled.
	readsNoData bool
}{
	expiring:   {doing: "read the index of expiries"},
	reclaiming: {doing: "read the garbage of collections"},
	trimming:   {doing: "read the history of changes"},
	counting:   {exclusive: true},
	rising:     {readsNoData: true},
	raising:    {readsNoData: true},
	redating:   {doing: "read the index of expiries"},

	settingMajority: {readsNoData: true},
}

// Replica holds the background tasks of one replica.
type Replica struct {
	runner *Runner
	id     ident.ShardID
	host   Host
	shard  Shard
	tasks  [kinds]Task
	busy   [kinds]bool // true while the task prepares a command or waits for its result

	backlogs [kinds]backlog
	reclaim  reclaim
	count    count
	majority majority

	interruptions interruptions
}

// NewReplica creates the background tasks of a replica that begins to run. The caller supplies one of them: the task
// that trims the replica's history of key changes.
func (u *Runner) NewReplica(id ident.ShardID, host Host, shard Shard, trim Task) *Replica {
	r := &Replica{runner: u, id: id, host: host, shard: shard, count: count{stepBytes: u.config.CountStepBytes}}
	r.reclaim = reclaim{config: &u.config, shard: shard, backlog: &r.backlogs[reclaiming]}
	r.majority = majority{config: &u.config, shard: shard}
	r.interruptions = interruptions{config: &u.config, shard: shard}
	r.tasks = [kinds]Task{
		expiring:   &expiry{runner: u, shard: shard, interruptions: &r.interruptions, backlog: &r.backlogs[expiring]},
		reclaiming: &r.reclaim, trimming: trim,
		counting: &r.count, rising: rise{u, id}, raising: raise{u, shard}, resetting: reset{shard}, redating: &redate{shard: shard},
		settingMajority: &r.majority,
	}
	return r
}

// Tick starts the removal of expired records and of the leftover data of deleted collections. Doing this periodically
// lets one command clean up after many writes. The worker does not call Tick while the replica is quiesced.
//
// Tick also takes a shard from Ending to Off. That needs no limit, because the sweep that began the Ending had one.
func (r *Replica) Tick() {
	if r.host.Leads() {
		r.interruptions.tick()
	}
	r.start(expiring)
	r.start(reclaiming)
	if r.majority.isEnding() {
		r.start(settingMajority)
	}
}

// NeedsTicks reports whether Tick has work, in which case the replica must not quiesce.
func (r *Replica) NeedsTicks() bool {
	return r.pending(expiring) || r.pending(reclaiming) || (r.isResponsible() && (r.busy[settingMajority] || r.majority.isEnding()))
}

// pending reports whether the background task k is running or has work to do. It ignores whether the replica is
// healthy enough to do that work now.
func (r *Replica) pending(k kind) bool {
	return r.isResponsible() && r.suitsLevel(k) && (r.busy[k] || r.tasks[k].Due())
}

// suitsLevel reports whether the shard's feature level allows the task. A shard below the floor only rises (L22).
func (r *Replica) suitsLevel(k kind) bool { return (r.shard.Level() < level.Oldest) == (k == rising) }

// isResponsible reports whether this replica is in charge of its shard's background work. Only the leader is in
// charge, and only until the shard splits. After a split, the old shard refuses every command.
func (r *Replica) isResponsible() bool { return r.host.Leads() && !r.host.Ended() }

// isFit reports whether the replica is healthy enough for this kind of background work (R72).
//
// If the replica's data is corrupt, only work that reads no data may run. Otherwise a command could fail on the
// corrupt data, and block all later log entries. A shard with a single replica would then stop serving even its
// intact data.
//
// An almost full disk is no obstacle, because most background work frees space.
func (r *Replica) isFit(k kind) bool {
	conditions := r.host.Conditions()
	if rules[k].readsNoData {
		conditions &= fitness.Stopping
	}
	return !conditions.Blocks(fitness.Upkeep)
}

// start begins the next command of the given background task, if the task has work and may run now. It reports
// whether it did.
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

// propose proposes the commands of a step, if the replica is still a healthy leader. The replica may
// have lost its leadership or its health while the task was reading the shard's data.
func (r *Replica) propose(k kind) {
	commands := r.tasks[k].Commands()
	if len(commands) == 0 || !r.isResponsible() || !r.isFit(k) {
		r.setBusy(k, false)
		return
	}
	left, again, failed := len(commands), false, false
	for _, c := range commands {
		r.host.Propose(c, func(p *fsm.Proposal) {
			wantsMore := r.tasks[k].Done(p)
			again, failed = again || wantsMore, failed || p.Failure != nil
			left--
			// After a failure, the task waits for a later tick. Retrying immediately could become a busy loop, because
			// every proposal fails instantly during a leadership transfer.
			if left == 0 {
				r.complete(k, again && !failed)
			}
		})
	}
}

func (r *Replica) complete(k kind, again bool) {
	r.setBusy(k, false)
	switch {
	case !again:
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
