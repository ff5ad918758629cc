package sentinel

import (
	"cmp"
	"maps"
	"slices"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/relaypb"
)

// Report holds the addresses of a serving router, and the masters that the router has chosen.
type Report struct {
	Router
	// Choices holds the master that the router has chosen for each namespace. It is nil for the local router, and for
	// a router that does not send its choices. New choices always come in a new object, so comparing pointers detects
	// a change.
	Choices *relaypb.Choices
}

// view is a snapshot of what this Sentinel tells clients: the serving routers, and the master of each namespace.
//
// A namespace gets a master only when a client first asks for one. Otherwise a cluster's first router would become
// the master of all namespaces.
//
// The serving routers vote on each master. Votes for a router that is not serving are ignored.
//
//  1. The most votes win. A starting router thus accepts the current master. One router that loses contact with the
//     master cannot cause a failover for the others.
//  2. In a tie, the newer vote wins, as told by the counter Choice.Epoch. So if a master was replaced during a
//     pause, its old vote loses when it wakes up.
//  3. If there is no vote, rendezvous hashing chooses the master, and Choice.Epoch increases. Routers that lose
//     their master at the same time thus choose the same successor.
type view struct {
	reports []Report
	policy  *access.Policy
	routers group
	choices *relaypb.Choices
}

// master returns the Redis address of a namespace's master, or "" if no master was chosen.
func (v *view) master(namespace string) string { return v.choice(namespace).GetRedisAddr() }

// announced returns the address that Sentinel gives clients for a master name, or "" if no master was chosen.
func (v *view) announced(n name) string {
	if n.usesMasterPort {
		return v.routers.masterPort(v.master(n.namespace))
	}
	return v.master(n.namespace)
}

func (v *view) choice(namespace string) *relaypb.Choice { return v.choices.GetMasters()[namespace] }

// next recomputes the routers and masters from the routers' latest reports. It also chooses a master for each name in
// "wanted" that has none. If nothing has changed, it returns v.
func (v *view) next(self Router, reports []Report, policy *access.Policy, wanted []name) *view {
	reports = interchangeable(self, reports)
	missing := map[string]bool{}
	for _, n := range wanted {
		if v.master(n.namespace) == "" && len(reports) > 0 {
			missing[n.namespace] = true
		}
	}
	if len(missing) == 0 && policy == v.policy && slices.Equal(reports, v.reports) {
		return v
	}

	next := &view{reports: reports, policy: policy, choices: v.choices}
	for _, r := range reports {
		next.routers = append(next.routers, r.Router)
	}
	// Remove duplicates, which occur because routers behind one load balancer advertise the same addresses.
	next.routers = slices.Compact(next.routers)
	masters := map[string]*relaypb.Choice{}
	for _, namespace := range namespaces(self, policy) {
		if c := next.choose(self, namespace, v.choice(namespace), missing[namespace]); c != nil {
			masters[namespace] = c
		}
	}
	if !maps.EqualFunc(masters, v.choices.GetMasters(), sameChoice) {
		next.choices = &relaypb.Choices{Version: v.choices.GetVersion() + 1, Masters: masters}
	}
	return next
}

// interchangeable returns the sorted reports of the routers that can replace this one. It leaves out routers
// with another default namespace, where the same client would find other keys.
func interchangeable(self Router, reports []Report) []Report {
	reports = slices.DeleteFunc(slices.Clone(reports), func(r Report) bool { return r.Namespace != self.Namespace })
	slices.SortFunc(reports, func(a, b Report) int {
		return cmp.Or(cmp.Compare(a.RedisAddr, b.RedisAddr), cmp.Compare(a.SentinelAddr, b.SentinelAddr),
			cmp.Compare(a.MasterAddr, b.MasterAddr), cmp.Compare(a.ReplicaAddr, b.ReplicaAddr))
	})
	return reports
}

// namespaces returns the names of all namespaces that can have a master. Sentinel forgets the master of any other
// namespace.
func namespaces(self Router, policy *access.Policy) []string {
	all := []string{self.Namespace}
	if policy != nil {
		for _, n := range policy.Record().Namespaces {
			all = append(all, n.Name)
		}
	}
	return all
}

func sameChoice(a, b *relaypb.Choice) bool { return a.RedisAddr == b.RedisAddr && a.Epoch == b.Epoch }

// choose picks the master of a namespace by counting the routers' votes. "own" is this router's previous choice, or
// nil. "wanted" says that a client is asking for the master. The result is nil if the namespace has no master yet and
// no client wants one.
func (v *view) choose(self Router, namespace string, own *relaypb.Choice, wanted bool) *relaypb.Choice {
	var votes []*relaypb.Choice
	for _, r := range v.reports {
		if c := r.Choices.GetMasters()[namespace]; c != nil {
			votes = append(votes, c)
		}
	}
	if own != nil {
		if !slices.Contains(v.routers, self) {
			// If this router is not serving clients, make its vote lose ties, by resetting the tie-breaker Epoch to
			// zero. The vote is unreliable, because the router may have cast it while losing contact with the other
			// routers.
			own = &relaypb.Choice{RedisAddr: own.RedisAddr}
		}
		votes = append(votes, own)
	}
	if len(v.routers) == 0 {
		return own
	}

	var lastEpoch uint64
	counts := map[string]int{}
	for _, c := range votes {
		lastEpoch = max(lastEpoch, c.Epoch)
		counts[c.RedisAddr]++
	}
	votes = slices.DeleteFunc(votes, func(c *relaypb.Choice) bool { return !v.routers.serves(c.RedisAddr) })
	if len(votes) == 0 {
		if own == nil && !wanted {
			// Do not choose a master until a client asks for one. The namespace may already have a master, and the
			// news may not have reached this router yet.
			return nil
		}
		return &relaypb.Choice{RedisAddr: v.routers.preferred(namespace), Epoch: lastEpoch + 1}
	}
	return slices.MaxFunc(votes, func(a, b *relaypb.Choice) int {
		return cmp.Or(cmp.Compare(counts[a.RedisAddr], counts[b.RedisAddr]), cmp.Compare(a.Epoch, b.Epoch), cmp.Compare(a.RedisAddr, b.RedisAddr))
	})
}
