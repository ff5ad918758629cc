package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/pd/phrase"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// Replacements decides whether a store with an unusable data directory may be removed, so that its process can join
// as a new store (R48).
//
// The directory may hold the only copy of a write. Until the removal, an administrator could save that write by
// repairing the directory or mounting the right volume. The removal is final, so each of the store's shards must
// first meet two conditions:
//
//   - A majority follows a leader after the store has stopped. That leader's log then has every write that the store
//     may have acknowledged.
//   - That majority has applied and synced those entries, because Raft logs can be lost.
type Replacements struct{ view *View }

// Replacements returns the helper that decides whether a store may be replaced.
func (v *View) Replacements() Replacements { return Replacements{v} }

// replaceRequest is a store's request to be removed and to join as a new store, because its data directory is
// unusable. The store runs no replicas while it asks.
type replaceRequest struct {
	nonce    uint64
	cause    string
	since    time.Time
	obstacle error
	// approved says that an administrator has approved the replacement. The approval stays valid if the store
	// restarts and asks again. It ends if the store resumes normal operation.
	approved bool
	// logEnds holds, for each shard, the log index that the other stores must sync before this store may be replaced.
	// It is the leader's last index, sampled shortly after the request. Only a new leader or term causes a new
	// sample, because on a busy shard the stores would never reach a moving target.
	logEnds map[ident.ShardID]logEnd
}

// logEnd is the last log index of a shard's leader, together with that leader's generation and term.
type logEnd struct {
	leaderTerm
	index uint64
}

// CheckCaller returns an error if the caller may not ask for this replacement. The error is final: waiting does not
// help.
func (r Replacements) CheckCaller(req *pdpb.ReplaceStoreRequest) error {
	s := r.view.stores[ident.StoreID(req.Store)]
	switch {
	case s == nil || s.record.DirectoryId != req.DirectoryId:
		return fmt.Errorf("no store %d is registered with this data directory", req.Store)
	// Refuse a request from any address but the store's registered one. Otherwise a clone with a copy of the data
	// directory could get the real store removed during a restart.
	case s.record.Addr != req.Addr:
		return fmt.Errorf("store %d last ran at %s, not at %s", req.Store, s.record.Addr, req.Addr)
	case !s.record.Replaced && s.record.State != metapb.StoreState_STORE_STATE_UP:
		return fmt.Errorf("an administrator has drained or removed store %d", req.Store)
	}
	return nil
}

// Obstacle returns the reason why the store cannot be replaced yet, or nil. It also saves the reason, so that cluster
// health can show it. The request must have passed CheckCaller.
func (r Replacements) Obstacle(req *pdpb.ReplaceStoreRequest, now time.Time) error {
	s := r.view.stores[ident.StoreID(req.Store)]
	if s.record.Replaced {
		return nil
	}
	if !s.absent && r.view.connected(s, now) {
		return fmt.Errorf("store %d is still connected", req.Store)
	}
	if s.replace == nil || s.replace.nonce != req.Nonce {
		approved := s.replace != nil && s.replace.approved
		s.replace = &replaceRequest{nonce: req.Nonce, cause: req.Cause, since: now, approved: approved, logEnds: map[ident.ShardID]logEnd{}}
	}
	s.replace.obstacle = cmp.Or(r.checkRecent(s, now), r.checkShards(s, now))
	return s.replace.obstacle
}

var errNeedsApproval = errors.New("a second replacement so soon needs an administrator's approval")

// checkRecent returns an error if another store was replaced recently, unless an administrator has approved this
// replacement (R67). Two disks rarely fail together, so a second request suggests a mistake, such as wrongly mounted
// volumes. Without this check, such a mistake could remove one store after another.
func (r Replacements) checkRecent(s *store, now time.Time) error {
	if s.replace.approved {
		return nil
	}
	for _, other := range slices.Backward(r.view.sortedStores()) {
		ago := r.view.dates.Age(other.record.ReplacedAtMs, now)
		if other.record.ReplacedAtMs != 0 && ago < replacementPause {
			return fmt.Errorf("store %v was replaced %s ago, and %w", other.id(), phrase.Duration(ago), errNeedsApproval)
		}
	}
	return nil
}

// Approve allows a store to be replaced although another store was replaced recently. The other safety checks still
// apply. The approval is not stored in etcd, so the administrator must repeat it if another placement driver becomes
// leader.
func (r Replacements) Approve(id ident.StoreID, dryRun bool) error {
	s := r.view.stores[id]
	switch {
	case s.wasReplaced():
		return nil // the store is replaced already, so this call is a retry
	case s == nil || s.replace == nil || s.wasRemoved():
		return fmt.Errorf("store %v has not asked to be replaced; a store asks when it starts on an unusable data directory", id)
	case !dryRun:
		s.replace.approved = true
	}
	return nil
}

// MarkReplaced marks a store's record as replaced and removed. Replacements.Obstacle must have returned nil for the
// store.
func MarkReplaced(record *metapb.Store, now time.Time) {
	if !record.Replaced {
		record.ReplacedAtMs = now.UnixMilli()
	}
	record.State = metapb.StoreState_STORE_STATE_REMOVED
	record.Replaced = true
}

// checkShards returns an error if a shard still needs the store that is to be replaced.
//
// Checking a shard also sets the log index that its other stores must sync (replaceRequest.logEnds). The loop
// continues after an error, so that all shards get this index early.
func (r Replacements) checkShards(s *store, now time.Time) (first error) {
	if why := r.view.unsettled(now); why != "" {
		return errors.New(why)
	}
	for _, sh := range r.view.sortedShards() {
		if sh.record.Generation == 0 || !involves(sh, s.id()) {
			continue
		}
		if err := r.checkShard(sh, s, now); err != nil && first == nil {
			first = fmt.Errorf("shard %v %w", sh.id(), err)
		}
	}
	return first
}

func involves(sh *shard, id ident.StoreID) bool {
	return sh.mayHost(id) || peerOn(sh.leaderView.peers, id) != nil
}

func (r Replacements) checkShard(sh *shard, s *store, now time.Time) error {
	leader := r.leaderOf(sh, now)
	switch {
	case leader == nil:
		return errors.New("has no leader on another store")
	case leader.ConfPending || joint(leader.Peers):
		return errors.New("is changing its members")
	}
	voters := votersOf(leader.Peers)
	// Do not replace store s while the shard is still rebuilding the voter of another replaced store. Make an
	// exception if s has no voter, because the rebuild may be going to s, before or after its learner has joined.
	// Otherwise the driver would wait forever for a rebuild on the unusable store s.
	votes := peerOn(voters, s.id()) != nil
	for _, p := range voters {
		if other := r.view.stores[ident.StoreID(p.Store)]; votes && other != nil && other.record.Replaced {
			return fmt.Errorf("has not yet rebuilt the replica of store %d", p.Store)
		}
	}
	good := r.goodVoters(leader, now)
	if 2*len(good) <= len(voters) {
		return fmt.Errorf("has only %d of its %d voters running and undamaged", len(good), len(voters))
	}
	if 2*r.countComplete(sh, s.replace, leader, good) <= len(voters) {
		return errors.New("has yet to confirm that the other stores have synced all its writes")
	}
	return nil
}

// leaderOf returns the report of the shard's leader, nil if it has none.
func (r Replacements) leaderOf(sh *shard, now time.Time) *pdpb.ReplicaReport {
	s := r.view.stores[sh.leaderView.leader.Store()]
	if sh.sealing() || !r.view.led(sh, now) || s.absent || sh.leaderView.leaderTerm.generation != sh.record.Generation {
		return nil
	}
	return s.replicas[sh.id()]
}

// goodVoters returns the stores whose voters are running, are not suspended, and follow the given leader. The
// leader's own store counts too.
func (r Replacements) goodVoters(leader *pdpb.ReplicaReport, now time.Time) (good []*store) {
	for _, p := range votersOf(leader.Peers) {
		s := r.view.stores[ident.StoreID(p.Store)]
		if !r.view.connected(s, now) || s.absent || !s.hasFullReport {
			continue
		}
		replica := s.replicas[ident.ShardID(leader.Shard)]
		follows := replica.GetPeer() == p.Id && replica.Term == leader.Term && replica.Leader == leader.Peer
		if follows && replica.State == pdpb.ReplicaState_REPLICA_STATE_RUNNING && replica.Suspended == "" {
			good = append(good, s)
		}
	}
	return good
}

// countComplete counts how many of the given stores have a complete copy of the shard. A complete copy includes every
// write of the store that is to be replaced. It must reach the leader's last log index, as sampled shortly after the
// request for replacement.
func (r Replacements) countComplete(sh *shard, req *replaceRequest, leader *pdpb.ReplicaReport, stores []*store) (complete int) {
	// Use only reports that arrived well after the request for replacement. An older report may date from when the
	// failed store was still serving, and may lack that store's last writes.
	fresh := func(s *store) bool { return s.lastReport.Sub(req.since) >= unresponsiveAfter }
	if !fresh(r.view.stores[sh.leaderView.leader.Store()]) {
		return 0
	}
	if req.logEnds[sh.id()].leaderTerm != sh.leaderView.leaderTerm {
		req.logEnds[sh.id()] = logEnd{sh.leaderView.leaderTerm, leader.LastIndex}
	}
	for _, s := range stores {
		held := s.replicas[sh.id()].Durable
		if r.view.Durability().Plan().Certain.GetWalSync() == metapb.WalSync_WAL_SYNC_NEVER {
			held = s.replicas[sh.id()].Applied
		}
		if fresh(s) && held >= req.logEnds[sh.id()].index {
			complete++
		}
	}
	return complete
}

// wasReplaced reports whether a new store has replaced this store. Like wasRemoved, it returns false if s is nil.
func (s *store) wasReplaced() bool { return s != nil && s.record.Replaced }

func (s *store) wasRemoved() bool { return s != nil && isRemoved(s.record) }
