package access

import (
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/proto/pdpb"
)

// Find returns the item with the given name from a list of users, roles or namespaces. It returns nil if there is
// none.
func Find[T interface{ GetName() string }](list []T, name string) (found T) {
	if i := slices.IndexFunc(list, func(item T) bool { return item.GetName() == name }); i >= 0 {
		return list[i]
	}
	return found
}

// Redact returns a copy of an access policy without its secrets, such as the hashes and salts of passwords.
func Redact(record *pdpb.AccessPolicy) *pdpb.AccessPolicy {
	record = proto.CloneOf(record)
	record.Nonces, record.WatchKey, record.Additions = nil, nil, nil
	for _, u := range record.Users {
		for _, s := range slices.Concat(u.Passwords, u.Tokens) {
			s.Hash, s.Salt, s.Iterations = nil, nil, 0
		}
	}
	return record
}

// Unredact restores the secrets that Redact has removed from a policy, by copying them from the stored policy.
func Unredact(next, stored *pdpb.AccessPolicy) error {
	for _, u := range next.Users {
		old := Find(stored.Users, u.Name)
		if !unredact(u.Passwords, old.GetPasswords()) || !unredact(u.Tokens, old.GetTokens()) {
			return fmt.Errorf("a new password or token of user %q has no hash", u.Name)
		}
	}
	return nil
}

func unredact(secrets, stored []*pdpb.Secret) bool {
	for i, s := range secrets {
		if len(s.Hash) > 0 {
			continue
		}
		j := slices.IndexFunc(stored, func(old *pdpb.Secret) bool { return old.Id == s.Id })
		if j < 0 {
			return false
		}
		secrets[i] = stored[j]
	}
	return true
}
