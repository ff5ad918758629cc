package access

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// NamespaceOf converts a stored namespace to a keyspace.Namespace, which computes its key prefixes. Nil stands for
// the root namespace.
func NamespaceOf(record *pdpb.Namespace) keyspace.Namespace {
	return keyspace.Namespace{Name: record.GetName(), Spread: record.GetSpread()}
}

// Namespace returns the record of the named namespace, or nil if the namespace does not exist or is being removed.
// The caller must not change the record.
func (p *Policy) Namespace(name string) *pdpb.Namespace { return p.namespaces[name] }

// HasKeyspaces reports whether the cluster has set aside the key prefixes under which it stores Redis databases and
// namespaces.
func (p *Policy) HasKeyspaces() bool {
	return p.record.Keyspaces == pdpb.KeyspaceState_KEYSPACE_STATE_RESERVED
}

// Members returns the users and the tokens that are restricted to a namespace. Tokens have the form "user/token". A
// token that only inherits the restriction from its user is not listed.
func Members(record *pdpb.AccessPolicy, namespace string) (users, tokens []string) {
	for _, u := range record.Users {
		if u.Namespace == namespace {
			users = append(users, u.Name)
		}
		for _, s := range u.Tokens {
			if s.Namespace == namespace {
				tokens = append(tokens, u.Name+"/"+s.Id)
			}
		}
	}
	return users, tokens
}

// ValidateChange returns an error if a new policy changes the stored namespaces in a way that is not allowed. A
// namespace must be marked as Removing before its record is deleted, so that no namespace disappears while its keys
// remain.
func ValidateChange(next, stored *pdpb.AccessPolicy) error {
	for _, old := range stored.Namespaces {
		switch n := Find(next.Namespaces, old.Name); {
		case n == nil && old.Removing:
		case n == nil, n.Id != old.Id:
			return fmt.Errorf("namespace %q would be lost, and its keys would stay: remove it with miructl namespace rm", old.Name)
		case n.Spread != old.Spread && !commitsSpread(n, old) && !BeginsRestore(n, old):
			return fmt.Errorf("the layout of namespace %q cannot change in this way: use miructl namespace spread, or backup restore --replace", old.Name)
		case n.Etcd != old.Etcd:
			return fmt.Errorf("only its creation decides whether namespace %q is an etcd: create another namespace", old.Name)
		case old.Removing && !n.Removing:
			return fmt.Errorf("namespace %q has lost keys already: finish with miructl namespace rm %[1]s", old.Name)
		}
	}
	return validateSpreading(next, stored)
}

func validateNamespaces(record *pdpb.AccessPolicy) error {
	if len(record.Namespaces) > maxNamespaces {
		return fmt.Errorf("a cluster has at most %d namespaces", maxNamespaces)
	}
	taken, ids := names{}, map[uint64]bool{0: true}
	for _, n := range record.Namespaces {
		if err := cmp.Or(keyspace.CheckName(n.Name), CheckEtcd(n)); err != nil {
			return err
		}
		if taken[n.Name] || ids[n.Id] {
			return fmt.Errorf("namespace %q needs a unique name, and a unique id that is not zero", n.Name)
		}
		taken[n.Name], ids[n.Id] = true, true
	}
	for _, u := range record.Users {
		if err := validateMembership(u, record.Namespaces); err != nil {
			return fmt.Errorf("user %.64q: %w", u.Name, err)
		}
	}
	return nil
}

func validateMembership(u *pdpb.User, namespaces []*pdpb.Namespace) error {
	used := []string{u.Namespace}
	for _, s := range u.Tokens {
		if s.Namespace != "" && u.Namespace != "" {
			return fmt.Errorf("token %.64q cannot have a namespace, because its user has one", s.Id)
		}
		used = append(used, s.Namespace)
	}
	if slices.ContainsFunc(u.Passwords, func(s *pdpb.Secret) bool { return s.Namespace != "" }) {
		return errors.New("a password cannot have a namespace")
	}
	for _, name := range used {
		if name == "" {
			continue
		}
		if n := Find(namespaces, name); n == nil || n.Removing {
			return fmt.Errorf("namespace %.64q does not exist: see miructl namespace ls", name)
		}
	}
	return nil
}
