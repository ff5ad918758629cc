package store

import (
	"cmp"
	"maps"
	"sync"
	"time"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/level"
	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/shard/command"
)

const (
	// freezeDebtFactor is how many milliseconds pay off one in which a freeze has held others back.
	freezeDebtFactor = 4
	// freezeCreditMs is the debt up to which a user may freeze. It lets a script that needs two frozen attempts have both.
	freezeCreditMs = (freezeDebtFactor - 1) * 5000
	// maxRetryGapMs is the longest pause between two refusals that counts as one wait. Routers retry sooner.
	maxRetryGapMs = 1000
	// maxFreezeDebts bounds the users whose debts a replica remembers.
	maxFreezeDebts = 256
	// A freeze is reported from this age on, or once its user has the debt of a wait of that length.
	longFreezeMs = 3000
)

// freezeShares gives each user a share of time in which its freezes may hold back others in one shard (X64).
//
// A freeze counts only while it blocks other work, so uncontended freezes are not limited. A freeze that
// has begun is never cut short, or its job could not finish. The next one waits instead. The debts are the leader's own,
// and an election forgives them. All times are the shard's. It is safe for concurrent use.
type freezeShares struct {
	mu    sync.Mutex
	debts map[freezer]freezeDebt
}

// freezer includes the namespace, because a cluster without authentication has only one user.
type freezer struct{ prefix, user string }

func freezerOf(f command.Freeze) freezer { return freezer{f.Prefix, f.Scope.User()} }

// freezeDebt counts the waits up to chargedMs, which are paid off at paidMs.
type freezeDebt struct{ chargedMs, paidMs uint64 }

// left ignores a debt from before a reset of the shard's time.
func (d freezeDebt) left(nowMs uint64) uint64 {
	if d.chargedMs > nowMs+maxRetryGapMs {
		return 0
	}
	return max(d.paidMs, nowMs) - nowMs
}

// charge notes that something waits for a freeze now.
func (s *freezeShares) charge(f command.Freeze, nowMs uint64) {
	if f.Scope == "" {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	d, known := s.debts[freezerOf(f)]
	if !known && !s.makeRoom(nowMs) {
		return
	}
	if d.chargedMs > nowMs+maxRetryGapMs {
		d = freezeDebt{}
	}
	if from := max(d.chargedMs, f.SinceMs, nowMs-min(nowMs, maxRetryGapMs)); from < nowMs {
		s.debts[freezerOf(f)] = freezeDebt{chargedMs: nowMs, paidMs: max(d.paidMs, from) + freezeDebtFactor*(nowMs-from)}
	}
}

func (s *freezeShares) makeRoom(nowMs uint64) bool {
	if s.debts == nil {
		s.debts = map[freezer]freezeDebt{}
	}
	maps.DeleteFunc(s.debts, func(_ freezer, d freezeDebt) bool { return d.left(nowMs) == 0 })
	return len(s.debts) < maxFreezeDebts
}

// waitMs returns how long a user must wait for its next freeze.
func (s *freezeShares) waitMs(who freezer, nowMs uint64) uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return max(s.debts[who].left(nowMs), freezeCreditMs) - freezeCreditMs
}

// mostIndebted returns the user with the highest debt, and that debt.
func (s *freezeShares) mostIndebted(nowMs uint64) (who freezer, debtMs uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for user, d := range s.debts {
		if left := d.left(nowMs); left > debtMs || (left == debtMs && user.prefix+user.user < who.prefix+who.user) {
			who, debtMs = user, left
		}
	}
	return who, debtMs
}

// admitFreeze refuses a new freeze of a user who has used up its share. Below the level of scopes, it makes the freeze
// cover the whole namespace.
func (h *replicaHandle) admitFreeze(ask *kvpb.SetFreezeRequest, c *command.Command) *kvpb.ErrorDetail {
	if ask.ClaimsKeys { // The writers wait in the routers, where the shard cannot see them.
		h.txns.freezeShares.charge(h.appliedFreezes().ByID(c.FreezeID), h.raft.Now())
	}
	if !c.HasFreezeScope() {
		return nil
	}
	if h.level.load() < level.FreezeScopes {
		c.Number, c.Value = int64(command.BeginFreeze), nil
		return nil
	}
	prefix, _, _ := keyspace.CutNamespace(c.Key)
	waitMs := h.txns.freezeShares.waitMs(freezer{string(prefix), command.FreezeScope(c.Value).User()}, h.raft.Now())
	if waitMs == 0 {
		return nil
	}
	d := refused(kvpb.Reason_REASON_QUOTA_EXCEEDED, h.shard, "the user's scripts have used up their share of time for holding back others in shard %v", h.shard)
	d.RetryAfterMs = uint32(min(waitMs, uint64(time.Hour.Milliseconds())))
	return h.ifLeading(d)
}

// noteFrozen handles a request that a freeze has refused. It charges the freeze's user, and names it to the router.
func (r *Request) noteFrozen(response *kvpb.Response) {
	d, h := response.GetError(), cmp.Or(r.replica, r.pinning)
	id := d.FreezeId
	d.FreezeId = 0
	response.Waited = &kvpb.Wait{Cause: kvpb.Wait_CAUSE_FREEZE}
	if h == nil {
		return
	}
	if f := h.appliedFreezes().ByID(id); f.Scope != "" {
		h.txns.freezeShares.charge(f, h.raft.Now())
		tenant := work.TenantOf([]byte(f.Prefix), work.UserSum(f.Scope.User()))
		response.Waited.NamespaceSum, response.Waited.UserSum = tenant.Namespace, tenant.User
	}
}

// reportFreeze describes the user whose freezes have held back others longest, or else a long freeze. It is nil without either.
func (h *replicaHandle) reportFreeze() *pdpb.FreezeReport {
	nowMs := h.raft.Now()
	who, debtMs := h.txns.freezeShares.mostIndebted(nowMs)
	r := &pdpb.FreezeReport{HeldOthers: debtMs >= (freezeDebtFactor-1)*longFreezeMs}
	for f := range h.appliedFreezes().All() {
		if age := command.AgeMs(f.SinceMs, nowMs); age > r.AgeMs && (!r.HeldOthers || freezerOf(f) == who) {
			who, r.AgeMs = freezerOf(f), age
		}
	}
	if !r.HeldOthers && r.AgeMs < longFreezeMs {
		return nil
	}
	namespace, _, _ := keyspace.NamespaceOf([]byte(who.prefix))
	r.Namespace, r.User = namespace.Name, who.user
	return r
}
