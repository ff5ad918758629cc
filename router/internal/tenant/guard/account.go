package guard

import (
	"reflect"
	"strings"
	"sync/atomic"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// clusterAccount is the name under which the cluster-wide quotas are tracked. It cannot clash with a user's name.
const clusterAccount = ""

// namespacePrefix starts the name under which a namespace's quotas are tracked. That name cannot clash with a user's
// name, which never has a colon.
const namespacePrefix = "namespace:"

func namespaceAccount(name string) string { return namespacePrefix + name }

// account tracks the usage of a user's, a namespace's or the cluster's quotas. If a limit is not set, its field is
// nil.
type account struct {
	owner           string // names the user, namespace or cluster in error messages
	requests, bytes *bucket
	data            *dataQuota
	watches         *watchQuota
	// auditedAt is the Unix time at which one of these quotas last refused a request. Further refusals in the same
	// second are not written to the audit log.
	auditedAt atomic.Int64
	// checkedEtcd is the ID of the namespace that [Caller.NoteUnmeasuredQuota] has last checked.
	checkedEtcd atomic.Uint64
}

// accountsOf creates the quota accounts for a policy. Limits that have not changed keep their usage from the previous
// accounts.
func accountsOf(p *access.Policy, previous map[string]*account) map[string]*account {
	accounts := map[string]*account{}
	add := func(name, owner string, q *pdpb.Quota, spans []Span) {
		a, old := &account{owner: owner}, previous[name]
		if old == nil {
			old = &account{}
		}
		a.requests = old.requests.withRate(q.RequestsPerSecond)
		a.bytes = old.bytes.withRate(q.BytesPerSecond)
		spans = withoutCopies(p, spans)
		cache := cacheOf(p, name)
		a.watches = old.watches.withLimit(q.Watches)
		switch limit := (amount{q.Keys, q.StorageBytes}); {
		case limit == amount{}:
		case old.data != nil && old.data.limit == limit && reflect.DeepEqual(old.data.spans, spans) && sameCache(old.data.cacheRecord(), cache):
			a.data = old.data
		default:
			a.data = newDataQuota(limit, spans, cache)
		}
		accounts[name] = a
	}
	if q := p.Record().Quota; proto.Size(q) > 0 {
		add(clusterAccount, "the cluster", q, []Span{{}})
	}
	for _, u := range p.Record().Users {
		if p.Enabled() && proto.Size(u.Quota) > 0 {
			add(u.Name, "user "+u.Name, u.Quota, spansOf(p.User(u.Name), access.Write))
		}
	}
	for _, n := range p.Record().Namespaces {
		if !n.Removing && proto.Size(n.Quota) > 0 {
			add(namespaceAccount(n.Name), "namespace "+n.Name, n.Quota, spansOfRanges(access.NamespaceOf(n).Ranges()))
		}
	}
	return accounts
}

// cacheOf returns an account's namespace if that namespace is a cache. Otherwise it returns nil.
func cacheOf(p *access.Policy, account string) *pdpb.Namespace {
	name, ofNamespace := strings.CutPrefix(account, namespacePrefix)
	if n := p.Namespace(name); ofNamespace && access.Evicts(n.GetQuota()) {
		return n
	}
	return nil
}

// accountNames returns the keys of the quota accounts that may apply to the caller: first the user's, then the
// namespace's, then the cluster's.
func (v *view) accountNames() []string {
	names := make([]string, 0, 3)
	if v.user != nil {
		names = append(names, v.user.Name())
	}
	if v.namespace != nil {
		names = append(names, namespaceAccount(v.namespace.Name))
	}
	return append(names, clusterAccount)
}

// accountsFor looks up the accounts with the given names. The result omits accounts that limit neither a rate nor the
// stored data.
func (s *state) accountsFor(names ...string) (found []*account) {
	for _, name := range names {
		if a := s.accounts[name]; a != nil && (a.requests != nil || a.bytes != nil || a.data != nil) {
			found = append(found, a)
		}
	}
	return found
}

// overQuota records that a quota has refused a request. It writes at most one audit line per second for each quota's
// owner. Otherwise one client over its quota could use up the audit log's rate limit for refusals, and failed logins
// would go unrecorded.
func (k check) overQuota(a *account, cause, target string, d *kvpb.ErrorDetail) *kvpb.ErrorDetail {
	if now := k.caller.guard.now().Unix(); a.auditedAt.Swap(now) != now {
		return k.caller.refuse(k.view, cause, k.action, target, d)
	}
	k.caller.guard.refusals.WithLabelValues(cause).Inc()
	return d
}
