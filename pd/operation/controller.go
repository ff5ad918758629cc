package operation

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/placement"
)

// Controller tracks the running operations, at most one per shard. It lasts as long as this driver leads.
type Controller struct {
	last    uint64 // the highest operation number assigned so far
	running map[ident.ShardID]*Operation
	history []Record // the operations that have ended, the oldest first
	misses  map[ident.StoreID]misses
}

// NewController returns an empty controller for a term.
func NewController() *Controller {
	return &Controller{running: make(map[ident.ShardID]*Operation), misses: make(map[ident.StoreID]misses)}
}

// Take starts an operation. It fails if another operation is running on the same shard.
func (c *Controller) Take(op *Operation, now time.Time) error {
	if other := c.running[op.Shard]; other != nil {
		return fmt.Errorf("operation %d of %s is running for shard %v: %s; wait for it or cancel it",
			other.Number, other.By, op.Shard, other.Why)
	}
	op.Number = c.NextNumber()
	op.Began = now
	op.since = now
	c.running[op.Shard] = op
	return nil
}

// NextNumber allocates an operation number. Splits get such numbers too, although their state is in etcd and not in
// the controller.
func (c *Controller) NextNumber() uint64 {
	c.last++
	return c.last
}

// Last returns the highest operation number assigned so far.
func (c *Controller) Last() uint64 { return c.last }

// CountFrom makes the numbering of operations continue after the given number.
func (c *Controller) CountFrom(last uint64) { c.last = last }

// On returns the operation that is running on a shard, or nil.
func (c *Controller) On(shard ident.ShardID) *Operation { return c.running[shard] }

// ByNonce returns the operation that was started by the admin request with this nonce, even if the operation has
// ended. It returns nil if there is none.
func (c *Controller) ByNonce(nonce uint64) *Operation {
	for _, op := range c.running {
		if op.Nonce == nonce {
			return op
		}
	}
	for _, r := range c.history {
		if r.Nonce == nonce {
			return r.Operation
		}
	}
	return nil
}

// Running lists the operations in progress, the oldest first.
func (c *Controller) Running() []*Operation {
	all := make([]*Operation, 0, len(c.running))
	for _, op := range c.running {
		all = append(all, op)
	}
	slices.SortFunc(all, func(a, b *Operation) int { return cmp.Compare(a.Number, b.Number) })
	return all
}

// History lists the operations that have ended, the latest first.
func (c *Controller) History() []Record {
	all := slices.Clone(c.history)
	slices.Reverse(all)
	return all
}

// Cancel ends the operation with the given number. It does not undo the steps that are already done. The schedulers
// later complete or roll back the half-finished change.
func (c *Controller) Cancel(number uint64, why string, now time.Time) (Record, error) {
	for _, op := range c.running {
		if op.Number == number {
			return c.end(op, Cancelled, why, now), nil
		}
	}
	return Record{}, fmt.Errorf("operation %d is not running", number)
}

// Cancelled reports whether the operation with this number was cancelled for the given reason.
func (c *Controller) Cancelled(number uint64, why string) bool {
	return slices.ContainsFunc(c.history, func(r Record) bool { return r.Number == number && r.Outcome == Cancelled && r.Reason == why })
}

// Book tells the schedulers about the running operations. It adjusts each store's load in pc as if these operations
// had finished. It also marks a store as one to avoid if a recent move to that store has timed out.
func (c *Controller) Book(pc *placement.PlanContext) {
	c.bookMisses(pc)
	for _, op := range c.running {
		if sh := pc.Shard(op.Shard); sh != nil {
			op.Book(pc, sh)
		}
	}
}

// Advance ends the operations that are done, impossible or timed out. It returns the next actions of the operations
// that still run, and the records of the operations that it has ended.
func (c *Controller) Advance(survey *cluster.Survey) (acts []*Act, ended []Record) {
	for _, op := range c.Running() {
		sh := survey.Shard(op.Shard)
		if outcome, reason := op.advance(survey, sh); outcome != running {
			if outcome == TimedOut || outcome == Done {
				c.updateMisses(op, outcome == TimedOut, survey.At)
			}
			ended = append(ended, c.end(op, outcome, reason, survey.At))
			continue
		}
		if act := op.act(survey, sh); act != nil {
			acts = append(acts, act)
		}
	}
	return acts, ended
}

func (c *Controller) end(op *Operation, outcome Outcome, reason string, now time.Time) Record {
	delete(c.running, op.Shard)
	if len(c.history) == historySize {
		c.history = append(c.history[:0], c.history[1:]...)
	}
	r := Record{Operation: op, Ended: now, Outcome: outcome, Reason: reason}
	c.history = append(c.history, r)
	return r
}

// advance moves the operation to its first unfinished step. If the operation is done, has timed out or has become
// impossible, advance returns that outcome and the reason. Otherwise it returns "running".
func (op *Operation) advance(survey *cluster.Survey, sh *cluster.ShardInfo) (outcome Outcome, reason string) {
	switch {
	case sh == nil || sh.Generation != op.Generation:
		return GivenUp, "the shard was recovered"
	case sh.Blocked != "":
		return GivenUp, sh.Blocked
	}
	if lost := op.lostTarget(survey, sh); lost != "" {
		return GivenUp, lost
	}
	if lost := op.lostMember(survey); lost != "" {
		return GivenUp, lost
	}
	at := slices.IndexFunc(op.Steps, func(s Step) bool { return !s.Done(sh) })
	if at < 0 {
		return Done, ""
	}
	if loss := op.weakens(op.Steps[at], sh); loss != "" {
		return GivenUp, loss
	}
	if received := op.Received(sh); at != op.at || received > op.received {
		op.at = at
		op.since = survey.At
		op.received = received
	}
	reason = op.overdue(sh, survey.At)
	if reason == "" {
		return running, ""
	}
	if op.waits != "" {
		reason += ": " + op.waits
	}
	return TimedOut, reason
}

// overdue says which timeout the operation has exceeded; empty if none.
func (op *Operation) overdue(sh *cluster.ShardInfo, now time.Time) string {
	step := op.Steps[op.at]
	if limit := step.Timeout(sh); now.Sub(op.since) > limit {
		return fmt.Sprintf("%q got no further for %v", step, limit)
	}
	if limit := op.totalTimeout(sh); now.Sub(op.Began) > limit {
		return fmt.Sprintf("not done after %v", limit)
	}
	return ""
}

// totalTimeout returns the time limit of the whole operation. The timeouts of the steps are not enough: if steps keep
// being undone and repeated, none of them ever times out.
func (op *Operation) totalTimeout(sh *cluster.ShardInfo) (sum time.Duration) {
	for _, s := range op.Steps {
		sum += s.Timeout(sh)
	}
	return 3 * sum
}

// lostMember checks the stores that are to hold the shard's voters after the operation. If one is down or removed,
// the operation should be given up, so that the shard can be repaired. The result is the reason, or "". Urgent
// operations are exempt, because they may be the repair itself.
func (op *Operation) lostMember(survey *cluster.Survey) string {
	if op.Urgent {
		return ""
	}
	for _, id := range op.To.Voters {
		if store := survey.Store(id); store == nil || store.Gone() {
			return fmt.Sprintf("store %v is gone, and repair comes first", id)
		}
	}
	return ""
}

// lostTarget checks the stores that are still to receive a replica. If one is gone or draining, the operation should
// be given up. The result is the reason, or "".
func (op *Operation) lostTarget(survey *cluster.Survey, sh *cluster.ShardInfo) string {
	for _, step := range op.Steps {
		add, ok := step.(AddLearner)
		if !ok || add.Done(sh) {
			continue
		}
		switch store := survey.Store(add.Store); {
		case store == nil || store.Gone():
			return fmt.Sprintf("store %v is gone", add.Store)
		case store.Draining:
			return fmt.Sprintf("store %v is being drained", add.Store)
		}
	}
	return ""
}

// weakens checks a step that removes a voter without promoting a successor. The shard may have changed since the step
// was planned, by a fault or by the late instruction of an earlier operation. The result says why the voter is no
// longer surplus, or is "". Only an administrator may remove such a voter.
func (op *Operation) weakens(step Step, sh *cluster.ShardInfo) string {
	change, ok := step.(Change)
	if !ok || op.By == Admin || sh.Leader == 0 || sh.Joint {
		return ""
	}
	var leavers []*cluster.PeerInfo
	successors := 0
	for i := range sh.Peers {
		switch p := &sh.Peers[i]; {
		case p.Votes() && slices.Contains(change.Remove, p.Store()):
			leavers = append(leavers, p)
		case p.Learns() && slices.Contains(change.Promote, p.Store()):
			successors++
		}
	}
	if len(leavers) <= successors {
		return ""
	}
	if voters, _ := sh.Voters(); voters+successors-len(leavers) < len(op.To.Voters) {
		return "too few voters would be left"
	}
	if i := slices.IndexFunc(leavers, func(p *cluster.PeerInfo) bool { return !sh.Weakest(p) }); i >= 0 {
		return fmt.Sprintf("the voter on store %v is in a better state than one that would stay", leavers[i].Store())
	}
	return ""
}

// act returns the next action of the current step. It returns nil if the step must wait, for example because the
// shard has no known leader.
func (op *Operation) act(survey *cluster.Survey, sh *cluster.ShardInfo) *Act {
	step := op.Steps[op.at]
	if sh.Leader == 0 {
		op.waits = "the shard has no leader"
		return nil
	}
	if transfer, ok := unplannedTransfer(step, survey, sh); ok {
		step = transfer
	}
	op.waits = step.Blocker(survey, sh)
	if op.waits != "" {
		return nil
	}
	return step.Act(sh)
}

// unplannedTransfer returns a leader transfer if the operation is about to remove the leader's replica, and its own
// steps cannot avoid that. Either the replica has won an election since the steps were planned, or the planned new
// leader is down.
func unplannedTransfer(step Step, survey *cluster.Survey, sh *cluster.ShardInfo) (transfer TransferLeader, ok bool) {
	switch s := step.(type) {
	case Change:
		transfer.Away = s.Remove
	case TransferLeader:
		if p := sh.Peer(s.To); p == nil || !p.Live {
			transfer.Away = s.Away
		}
	}
	if !slices.Contains(transfer.Away, sh.Leader.Store()) {
		return transfer, false
	}
	for _, transfer.To = range minus(sh.LiveVoters(), transfer.Away) {
		if transfer.Blocker(survey, sh) == "" {
			return transfer, true
		}
	}
	return transfer, false
}
