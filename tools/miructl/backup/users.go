package backup

import (
	"crypto/x509"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/access"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// ErrUserConflict says that the cluster has a user, role or quota of the backup.
var ErrUserConflict = errors.New("the cluster has a user, role or quota of the backup")

// Caller is who runs a restore.
type Caller struct {
	// User is empty if the cluster does not know the caller.
	User string
	// Certificate is the caller's client certificate, or nil.
	Certificate *x509.Certificate
}

// MergeUsers adds the users, roles and quotas of a backup to a cluster's policy, and returns all
// differences. What exists already follows the same rule as keys.
//
// It cannot lock out the caller: it removes nothing, does not turn authentication on, leaves the
// caller's user and roles as they are, and gives the caller's certificate to no other user.
func MergeUsers(into, saved *pdpb.AccessPolicy, existing Existing, caller Caller) ([]Change, error) {
	m := &merge{existing: existing}
	own := access.Find(into.Users, caller.User)
	byCertificate := own != nil && access.Compile(into).Certificate(caller.Certificate).User == own.Name
	for _, role := range saved.Roles {
		what, old := "role "+role.Name, access.Find(into.Roles, role.Name)
		switch {
		case proto.Equal(old, role):
		case old != nil && slices.Contains(own.GetRoles(), role.Name):
			m.leave(what, "your user has this role, so it stays as it is")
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
			m.leave(what, "you are this user, so it keeps its present secrets and rights")
		case !namespacesExist(user, into):
			m.leave(what, "the cluster lacks the namespace of this user, or of one of its tokens")
		case byCertificate && identifies(caller.Certificate, user):
			m.leave(what, "your certificate would identify this user instead of yours")
		case taken >= 0:
			name := user.Certificates[taken]
			m.leave(what, fmt.Sprintf("its certificate name %q belongs to the cluster's user %s", name, holders[name]))
		case m.admit(what, access.Find(into.Users, user.Name) != nil):
			into.Users = put(into.Users, user)
		}
	}
	if proto.Size(saved.Quota) > 0 && !proto.Equal(saved.Quota, into.Quota) && m.admit("quota of the cluster", proto.Size(into.Quota) > 0) {
		into.Quota = saved.Quota
	}
	if saved.Enabled && !into.Enabled {
		m.leave("authentication", "THE CLUSTER IS OPEN to every client until you run miructl auth enable")
	}
	return m.changes, m.conflict
}

// merge collects the decisions of MergeUsers.
type merge struct {
	existing Existing
	changes  []Change
	conflict error
}

func (m *merge) leave(what, why string) { m.changes = append(m.changes, Change{what, NotApplied, why}) }

// admit decides whether the backup's item is stored, and records that.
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
	m.leave(what, "the cluster has its own; --existing overwrite replaces it")
	return false
}

// keptCertificates maps certificate names to the cluster's users that the backup does not replace.
// A cluster refuses a policy in which two users share one.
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

func namespacesExist(user *pdpb.User, in *pdpb.AccessPolicy) bool {
	exists := func(name string) bool { return name == "" || access.Find(in.Namespaces, name) != nil }
	return exists(user.Namespace) && !slices.ContainsFunc(user.Tokens, func(s *pdpb.Secret) bool { return !exists(s.Namespace) })
}

func identifies(certificate *x509.Certificate, user *pdpb.User) bool {
	return access.Compile(&pdpb.AccessPolicy{Users: []*pdpb.User{user}}).Certificate(certificate).User != ""
}

// put adds a user or role, in place of one with its name.
func put[T interface{ GetName() string }](list []T, item T) []T {
	return append(slices.DeleteFunc(list, func(old T) bool { return old.GetName() == item.GetName() }), item)
}
