package backup

import (
	"crypto/x509"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// ErrUserConflict says that a user, role or quota in the backup already exists in the cluster.
var ErrUserConflict = errors.New("the cluster has a user, role or quota of the backup")

// Caller identifies the administrator who runs a restore, so that the restore does not lock them out.
type Caller struct {
	// User is the caller's user name. It is empty if the cluster does not know the caller.
	User string
	// Certificate is the caller's client certificate, or nil.
	Certificate *x509.Certificate
}

// MergeUsers adds the users, roles and quotas of a backup to a cluster's access policy, and returns all differences.
// If the cluster already has an item, "existing" says whether to skip it, overwrite it, or fail.
//
// MergeUsers cannot lock out the user who runs the restore. It removes nothing, does not turn authentication on,
// leaves that user and its roles unchanged, and gives its certificate to no other user.
func MergeUsers(into, saved *pdpb.AccessPolicy, existing Existing, caller Caller) ([]Change, error) {
	m := &merge{existing: existing}
	own := access.Find(into.Users, caller.User)
	byCertificate := own != nil && access.Compile(into).Certificate(caller.Certificate).User == own.Name
	for _, role := range saved.Roles {
		what, old := "role "+role.Name, access.Find(into.Roles, role.Name)
		switch {
		case proto.Equal(old, role):
		case old != nil && slices.Contains(own.GetRoles(), role.Name):
			m.decline(what, "your user has this role, so it stays as it is")
		case m.admit(what, old != nil):
			into.Roles = put(into.Roles, role)
		}
	}
	holders := keptCertificates(into, saved, existing, caller)
	for _, user := range saved.Users {
		what := "user " + user.Name
		taken := slices.IndexFunc(user.Certificates, func(name string) bool { return holders[name] != "" && holders[name] != user.Name })
		if user.Anonymous {
			what += " (for clients without credentials)"
		}
		switch {
		case user.Name == own.GetName():
			m.keepCaller(what, own, user)
		case existing == Skip && proto.Equal(access.Find(into.Users, user.Name), user):
		case !namespacesExist(user, into):
			m.decline(what, "the cluster lacks the namespace of this user, or of one of its tokens")
		case byCertificate && identifies(caller.Certificate, user):
			m.decline(what, "your certificate would identify this user instead of yours")
		case taken >= 0:
			name := user.Certificates[taken]
			m.decline(what, fmt.Sprintf("its certificate name %q belongs to the cluster's user %s", name, holders[name]))
		case m.admit(what, access.Find(into.Users, user.Name) != nil):
			into.Users = put(into.Users, user)
		}
	}
	if proto.Size(saved.Quota) > 0 && !proto.Equal(saved.Quota, into.Quota) && m.admit("quota of the cluster", proto.Size(into.Quota) > 0) {
		into.Quota = saved.Quota
	}
	m.mergeEvents("the root", &into.KeyspaceEvents, saved.KeyspaceEvents)
	m.mergeNamespaces(into, saved)
	if saved.Enabled && !into.Enabled {
		m.decline("authentication", "THE CLUSTER IS OPEN to every client until you run miructl auth enable")
	}
	return m.changes, m.conflict
}

// MergeTokens restores access tokens, and changes nothing else. "holders" are users from a backup. Each holder's
// tokens go to the cluster's user with the same name.
//
// The restore of a removed namespace needs this, because the removal has also deleted the tokens for that namespace.
func MergeTokens(into *pdpb.AccessPolicy, holders []*pdpb.User, existing Existing) ([]Change, error) {
	m := &merge{existing: existing}
	for _, holder := range holders {
		user := access.Find(into.Users, holder.Name)
		for _, token := range holder.Tokens {
			what, old := tokenName(holder, token), findToken(user, token.Id)
			switch {
			case user == nil:
				m.decline(what, "the cluster lacks this user")
			case user.Namespace != "":
				m.decline(what, "the cluster's user with this name belongs to a namespace")
			case proto.Equal(old, token):
			// If the cluster has a token with this ID for another namespace, keep that token. Replacing it would send
			// the applications that use it to the wrong namespace.
			case old != nil && old.Namespace != token.Namespace:
				m.decline(what, "the user has a token with this ID for other keys")
			case m.admit(what, old != nil):
				user.Tokens = slices.DeleteFunc(user.Tokens, func(s *pdpb.Secret) bool { return s == old })
				user.Tokens = append(user.Tokens, token)
			}
		}
	}
	return m.changes, m.conflict
}

func tokenName(of *pdpb.User, token *pdpb.Secret) string {
	return fmt.Sprintf("token %s of user %s", token.Id, of.Name)
}

func findToken(of *pdpb.User, id string) *pdpb.Secret {
	for _, token := range of.GetTokens() {
		if token.Id == id {
			return token
		}
	}
	return nil
}

// merge collects the decisions of one call of MergeUsers or MergeTokens.
type merge struct {
	existing Existing
	changes  []Change
	// conflict is the error for an item of the backup that already exists in the cluster. It is set only with
	// `--existing fail`.
	conflict error
}

func (m *merge) decline(what, why string) {
	m.changes = append(m.changes, Change{what, NotApplied, why})
}

// admit decides whether to restore an item of the backup, and adds the decision to m.changes. "exists" says whether the
// cluster has an item with the same name.
func (m *merge) admit(what string, exists bool) bool {
	switch {
	case !exists:
		m.changes = append(m.changes, Change{What: what, Outcome: Applied})
		return true
	case m.existing == Overwrite:
		m.changes = append(m.changes, Change{what, Applied, "replaces the cluster's"})
		return true
	case m.existing == Fail:
		m.conflict = fmt.Errorf("%w: %s", ErrUserConflict, what)
	}
	m.decline(what, "the cluster has its own; --existing overwrite replaces it")
	return false
}

// keepCaller handles the user who is running the restore. That user is never changed, and is listed as skipped in the
// restore's report. If the backup has other tokens for that user, the report lists them too, because applications may
// depend on them.
func (m *merge) keepCaller(what string, own, saved *pdpb.User) {
	m.changes = append(m.changes, Change{what, Skipped, "you are this user, so it keeps its present secrets and rights"})
	for _, token := range saved.Tokens {
		if !proto.Equal(findToken(own, token.Id), token) {
			m.decline(tokenName(saved, token), "you are this user; create another token for its applications")
		}
	}
}

// mergeNamespaces restores the quotas and options of each namespace that exists both in the cluster and in the
// backup.
func (m *merge) mergeNamespaces(into, saved *pdpb.AccessPolicy) {
	for _, n := range saved.Namespaces {
		own := access.Find(into.Namespaces, n.Name)
		if own == nil || own.Removing || n.Removing {
			continue
		}
		m.mergeQuota(own, n.Quota)
		if access.HasConcurrentPipelines(n) && own.Spread && !access.HasConcurrentPipelines(own) &&
			m.admit("concurrent pipelines of namespace "+n.Name, own.OrderedPipelines) {
			own.OrderedPipelines, own.ConcurrentPipelines = false, true
		} else if n.OrderedPipelines && !own.OrderedPipelines && m.admit("ordered pipelines of namespace "+n.Name, own.ConcurrentPipelines) {
			own.OrderedPipelines = true
		}
		if n.RedisCluster && !own.RedisCluster && m.admit("the Redis mode of namespace "+n.Name, false) {
			own.RedisCluster = true
		}
		m.mergeEvents("namespace "+n.Name, &own.KeyspaceEvents, n.KeyspaceEvents)
	}
}

// mergeQuota restores the quota of a namespace from the backup. It refuses a quota that could evict more keys than
// the current one. Even `--existing overwrite` does not override that refusal.
func (m *merge) mergeQuota(own *pdpb.Namespace, saved *pdpb.Quota) {
	what, exists := "quota of namespace "+own.Name, proto.Size(own.Quota) > 0
	conflicts := exists && m.existing == Fail
	switch {
	case proto.Size(saved) == 0 || proto.Equal(saved, own.Quota):
	case evictsMore(saved, own.Quota) && !conflicts:
		m.decline(what, fmt.Sprintf("it could evict keys that the namespace keeps now; "+
			"to accept that, run miructl quota set --namespace %s --storage %d --keys %d --evict %s",
			own.Name, saved.StorageBytes, saved.Keys, access.EvictionName(saved.Eviction)))
	case m.admit(what, exists):
		own.Quota = saved
	}
}

// evictsMore reports whether a new quota may evict keys that the current quota keeps. That is so if it turns eviction
// on, extends eviction to keys without a TTL, or lowers a limit while eviction is on.
func evictsMore(next, current *pdpb.Quota) bool {
	if !access.Evicts(next) {
		return false
	}
	lowers := func(next, current uint64) bool { return next != 0 && (current == 0 || next < current) }
	widens := next.Eviction != current.GetEviction() && current.GetEviction() != pdpb.Eviction_EVICTION_ALLKEYS_LRU
	return widens || lowers(next.StorageBytes, current.GetStorageBytes()) || lowers(next.Keys, current.GetKeys())
}

// mergeEvents restores one namespace's setting notify-keyspace-events. It copies the saved value to *own, which is
// the cluster's value. An existing value is replaced only if m.existing is Overwrite.
func (m *merge) mergeEvents(of string, own **string, saved *string) {
	if saved == nil || (*own != nil && **own == *saved) {
		return
	}
	if m.admit("keyspace events of "+of, *own != nil) {
		*own = saved
	}
}

// keptCertificates maps client certificate names to their users. It covers the cluster's users that the restore will
// not replace. A restored user must not get any of these names, because a name can identify only one user.
func keptCertificates(into, saved *pdpb.AccessPolicy, existing Existing, caller Caller) map[string]string {
	holders := map[string]string{}
	for _, user := range into.Users {
		if existing == Overwrite && user.Name != caller.User && access.Find(saved.Users, user.Name) != nil {
			continue
		}
		for _, name := range user.Certificates {
			holders[name] = user.Name
		}
	}
	return holders
}

// namespacesExist reports whether the access policy contains every namespace that the user or any of its tokens
// belongs to.
func namespacesExist(user *pdpb.User, in *pdpb.AccessPolicy) bool {
	exists := func(name string) bool { return name == "" || access.Find(in.Namespaces, name) != nil }
	return exists(user.Namespace) && !slices.ContainsFunc(user.Tokens, func(s *pdpb.Secret) bool { return !exists(s.Namespace) })
}

// identifies reports whether a client certificate would authenticate as this user.
func identifies(certificate *x509.Certificate, user *pdpb.User) bool {
	return access.Compile(&pdpb.AccessPolicy{Users: []*pdpb.User{user}}).Certificate(certificate).User != ""
}

// put adds a user or role to a list, and removes any item with the same name.
func put[T interface{ GetName() string }](list []T, item T) []T {
	return append(slices.DeleteFunc(list, func(old T) bool { return old.GetName() == item.GetName() }), item)
}
