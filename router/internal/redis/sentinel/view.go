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
	// Choices holds the masters that the router has chosen. It is nil in the local router's report, and for a router
	// that shares no choices. A change replaces the pointer.
	Choices *relaypb.Choices
}

// view holds the routers and masters that this Sentinel reports at one time.
//
// A namespace gets a master only when a client first asks, so that the first router of a cluster does not become the
// master of all namespaces. From then on, the choice of each serving router is a vote, and votes for routers that do
// not serve are void:
//
//  1. The most votes win. So a starting router adopts the present master, and a router that has lost sight of the
//     master does not move the clients of the other routers.
//  2. In a tie the choice with the higher epoch wins. So a master that was replaced while it was paused yields.
//  3. Without any vote, rendezvous hashing chooses the master, in a new epoch. So routers that notice the loss of a
//     master at the same time name the same successor.
type view struct {
	reports []Report
	policy  *access.Policy
	routers group
	choices *relaypb.Choices
}

// master returns the Redis address of a namespace's master, or "" if no master was chosen.
func (v *view) master(namespace string) string { return v.choice(namespace).GetRedisAddr() }

// announced returns the address that clients get for a name, or "".
func (v *view) announced(n name) string {
	if n.usesMasterPort {
		return v.routers.masterPort(v.master(n.namespace))
	}
	return v.master(n.namespace)
}

func (v *view) choice(namespace string) *relaypb.Choice { return v.choices.GetMasters()[namespace] }

// next returns the view that follows from new reports, with a master for each of the wanted names. It may return v
// itself.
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
	next.routers = slices.Compact(next.routers) // routers behind a load balancer share their addresses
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

// namespaces returns the names of all namespaces that can have a master. Choices for other names are not kept.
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

// choose returns the master of a namespace, or nil if the namespace needs no master. The argument own is this
// router's last choice.
func (v *view) choose(self Router, namespace string, own *relaypb.Choice, wanted bool) *relaypb.Choice {
	var votes []*relaypb.Choice
	for _, r := range v.reports {
		if c := r.Choices.GetMasters()[namespace]; c != nil {
			votes = append(votes, c)
		}
	}
	if own != nil {
		if !slices.Contains(v.routers, self) {
			// This router is not among the serving routers, so drop the epoch from its vote. It may have chosen a new
			// master only because it was itself losing contact with the other routers.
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
			return nil // the master may be a router that this one has yet to meet
		}
		return &relaypb.Choice{RedisAddr: v.routers.preferred(namespace), Epoch: lastEpoch + 1}
	}
	return slices.MaxFunc(votes, func(a, b *relaypb.Choice) int {
		return cmp.Or(cmp.Compare(counts[a.RedisAddr], counts[b.RedisAddr]), cmp.Compare(a.Epoch, b.Epoch), cmp.Compare(a.RedisAddr, b.RedisAddr))
	})
}
