package operation

import (
	"fmt"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/fitness"
	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/cluster"
	"github.com/miruvor/miruvor/pd/placement"
)

// Admin is the value of Operation.By for a change that an administrator has requested.
const Admin = "admin"

// Operation is a series of steps that changes which stores have a shard's replicas, or which replica leads.
type Operation struct {
	// Number identifies the operation, and is assigned when the operation starts. Numbers grow within a term.
	Number     uint64
	Shard      ident.ShardID
	Generation uint32
	// By names the scheduler that planned the operation, or is [Admin]. The field Why gives the reason in words.
	By, Why string
	// Nonce identifies the admin request that started the operation. It is zero if there was no such request.
	Nonce    uint64
	From, To Layout
	Steps    []Step
	Bytes    uint64
	// Urgent is set if the operation restores redundancy, or an administrator waits for it.
	Urgent bool

	Began time.Time
	// These fields track the operation's progress:
	//   - "at" is the index of the current step.
	//   - "since" is the time when that step last made progress.
	//   - "received" is the number of bytes that the new replicas have received so far.
	at       int
	since    time.Time
	received uint64
	// waits is the reason why the current step is blocked, or empty.
	waits string
}

// New plans the steps that give a shard the voters, learners and leader of the given layout. It does not start the
// operation.
func New(survey *cluster.Survey, sh *cluster.ShardInfo, to Layout, by, why string) (*Operation, error) {
	if sh.Blocked != "" {
		return nil, fmt.Errorf("shard %v: %s", sh.ID, sh.Blocked)
	}
	from := Of(sh)
	if to.Leader == 0 && !to.Has(from.Leader) {
		to.Leader = willingLeader(survey, sh, to)
	}
	steps, err := Plan(from, to, func(on ident.StoreID) bool {
		if peer := sh.Peer(on); peer != nil {
			return peer.Live
		}
		store := survey.Store(on)
		return store != nil && store.Connected()
	})
	if err != nil {
		return nil, fmt.Errorf("shard %v from %v to %v: %w", sh.ID, from, to, err)
	}
	return &Operation{
		Shard: sh.ID, Generation: sh.Generation, By: by, Why: why,
		From: from, To: to, Steps: steps, Bytes: sh.Bytes,
	}, nil
}

// willingLeader chooses who follows a leader that leaves, if one of the voters that stay is to be kept from leading.
// Otherwise it returns zero, which leaves the choice to [Plan].
func willingLeader(survey *cluster.Survey, sh *cluster.ShardInfo, to Layout) ident.StoreID {
	var willing ident.StoreID
	matters := false
	for _, id := range to.Voters {
		switch store, p := survey.Store(id), sh.Peer(id); {
		case store == nil || p == nil || !p.Votes():
		case store.KeptFromLeading():
			matters = true
		case p.CaughtUp && !store.Conditions.Blocks(fitness.LeadUrgently):
			willing = id
		}
	}
	if !matters {
		return 0
	}
	return willing
}

// SendFrom makes the operation begin with a leader transfer to the given voter, which then sends the snapshots. The
// operation must add a replica, and must not remove the present leader or that voter.
func (op *Operation) SendFrom(voter ident.StoreID) {
	add := op.Steps[slices.IndexFunc(op.Steps, addsLearner)].(AddLearner)
	op.Steps = slices.Insert(op.Steps, 0, Step(TransferLeader{To: voter, Away: []ident.StoreID{op.From.Leader}, Receiver: add.Store}))
}

// sender returns the store that will send the operation's snapshots.
func (op *Operation) sender(sh *cluster.ShardInfo) ident.StoreID {
	if len(op.Steps) > 0 {
		if t, ok := op.Steps[0].(TransferLeader); ok && !t.Done(sh) {
			return t.To
		}
	}
	return sh.Leader.Store()
}

// Moves reports whether the operation copies the shard's data to a new replica.
func (op *Operation) Moves() bool { return slices.ContainsFunc(op.Steps, addsLearner) }

func addsLearner(s Step) bool {
	_, ok := s.(AddLearner)
	return ok
}

// Wants reports whether a store has a replica in the operation's target layout.
func (op *Operation) Wants(store ident.StoreID) bool { return op.To.Has(store) }

// Step returns the number of the current step (counted from 1), the step itself, and the reason why it is blocked, if
// any.
func (op *Operation) Step() (at int, step Step, waits string) {
	return op.at + 1, op.Steps[min(op.at, len(op.Steps)-1)], op.waits
}

// Advances reports whether the operation has lately begun a step, or copied more bytes.
func (op *Operation) Advances(now time.Time) bool { return now.Sub(op.since) <= cluster.EstimateLife }

// Received returns how many bytes of the shard the operation's new replicas have received so far.
func (op *Operation) Received(sh *cluster.ShardInfo) (bytes uint64) {
	for _, s := range op.Steps {
		add, ok := s.(AddLearner)
		if !ok {
			continue
		}
		switch p := sh.Peer(add.Store); {
		case p == nil:
		case p.Votes() || p.CaughtUp:
			bytes += sh.Bytes
		default:
			bytes += min(p.ReceivedBytes, sh.Bytes)
		}
	}
	return bytes
}

// Book adjusts each store's load in pc as if this operation had finished, so that the schedulers take it into
// account.
func (op *Operation) Book(pc *placement.PlanContext, sh *cluster.ShardInfo) {
	pc.Operations++
	stores := slices.Concat(op.To.Voters, op.To.Learners)
	pc.PutTarget(sh, stores)
	for _, id := range stores {
		if sh.Peer(id) == nil {
			pc.PutReplica(pc.Survey, id, sh, 1)
		}
	}
	for i := range sh.Peers {
		if on := sh.Peers[i].Store(); !op.To.Has(on) {
			pc.PutReplica(pc.Survey, on, sh, -1)
		}
	}
	for _, step := range op.Steps {
		if add, ok := step.(AddLearner); ok && !add.Done(sh) {
			pc.PutState(pc.Survey, op.sender(sh), add.Store, sh)
		}
	}
	if transferee := op.Transferee(sh); transferee != 0 && transferee != sh.Leader.Store() {
		pc.PutLeader(pc.Survey, sh.Leader.Store(), sh, -1)
		pc.PutLeader(pc.Survey, transferee, sh, 1)
	}
}

// Transferee returns the target store of the operation's last pending leader transfer, or zero if none is pending.
func (op *Operation) Transferee(sh *cluster.ShardInfo) (transferee ident.StoreID) {
	for _, step := range op.Steps {
		if t, ok := step.(TransferLeader); ok && !t.Done(sh) {
			transferee = t.To
		}
	}
	return transferee
}

// Fits reports whether the operation can start within the limits on concurrent operations and transfers.
func (op *Operation) Fits(pc *placement.PlanContext, sh *cluster.ShardInfo) bool {
	limit := func(n int) int {
		if op.Urgent {
			return n
		}
		return max(1, n/2) // half of every limit is reserved for urgent operations
	}
	if pc.Operations >= limit(pc.Rules.Operations) {
		return false
	}
	leader, sender := pc.Place(sh.Leader.Store()), pc.Place(op.sender(sh))
	if leader < 0 || sender < 0 {
		return false
	}
	if op.Moves() && pc.Accounts[sender].Outgoing >= limit(pc.Rules.StoreOutgoing) {
		return false
	}
	transferee := op.Transferee(sh)
	return transferee == 0 || pc.Accounts[leader].Transfers < limit(pc.Rules.StoreTransfers)
}
