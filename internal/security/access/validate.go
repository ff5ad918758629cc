package access

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"regexp"
	"slices"

	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/proto/pdpb"
)

// validName matches the allowed names. It excludes the colon, which ends the user name in an HTTP Basic header.
var validName = regexp.MustCompile(`^[A-Za-z0-9_][A-Za-z0-9_.@-]{0,63}$`)

// ErrNoAdministrator is the error for a policy without an administrator. Such a policy could never be changed again.
var ErrNoAdministrator = errors.New("the cluster would have no administrator: first give another enabled user the role admin, " +
	"and a password, a certificate name or a token that does not expire")

// Validate returns an error if an access policy is invalid, and so must not be stored.
func Validate(record *pdpb.AccessPolicy) error {
	if len(record.Users) > maxUsers || len(record.Roles) > maxRoles {
		return fmt.Errorf("a cluster has at most %d users and %d roles", maxUsers, maxRoles)
	}
	roles, users, credentials := names{}, names{}, names{}
	for _, r := range slices.Concat(BuiltinRoles(), record.Roles) {
		if err := errors.Join(roles.add(r.Name), validateGrants(r.Grants)); err != nil {
			return fmt.Errorf("role %.64q: %w", r.Name, err)
		}
	}
	for _, u := range record.Users {
		if err := errors.Join(users.add(u.Name), validateUser(u, roles), validateCredentials(u, credentials)); err != nil {
			return fmt.Errorf("user %.64q: %w", u.Name, err)
		}
	}
	if err := validateNamespaces(record); err != nil {
		return err
	}
	if err := validateEviction(record); err != nil {
		return err
	}
	if err := validateKeyspaceEvents(record); err != nil {
		return err
	}
	if record.Enabled && !Compile(record).hasAdministrator() {
		return ErrNoAdministrator
	}
	return nil
}

type names map[string]bool

func (n names) add(name string) error {
	if !validName.MatchString(name) {
		return errors.New("a name has 1 to 64 letters, digits and characters of _.@-, and does not start with one of .@-")
	}
	if n[name] {
		return errors.New("the name exists already")
	}
	n[name] = true
	return nil
}

func validateUser(u *pdpb.User, roles names) error {
	if len(u.Passwords) > maxPasswords || max(len(u.Tokens), len(u.Certificates), len(u.Roles)) > maxItems {
		return fmt.Errorf("a user has at most %d passwords, and %d tokens, certificates and roles each", maxPasswords, maxItems)
	}
	if u.Name == tlsconfig.NodeName {
		return errors.New("the name is reserved for the cluster's own processes")
	}
	if u.Anonymous && u.Name != DefaultUser {
		return fmt.Errorf("only the user %q can be used without credentials", DefaultUser)
	}
	for _, r := range u.Roles {
		if !roles[r] {
			return fmt.Errorf("role %.64q does not exist: see miructl role ls", r)
		}
	}
	return validateGrants(u.Grants)
}

// validateCredentials checks a user's passwords, tokens and certificate names. No two users may share a token or a
// certificate name. To detect duplicates, the function records each token and certificate name in the set "taken".
// Pass the same set for all users.
func validateCredentials(u *pdpb.User, taken names) error {
	passwords, tokens := names{}, names{}
	for _, s := range u.Passwords {
		if passwords.add(s.Id) != nil || len(s.Hash) != sha256.Size || len(s.Salt) < 16 || len(s.Salt) > 64 ||
			s.Iterations == 0 || s.Iterations > maxIterations {
			return fmt.Errorf("a password needs a unique id, a hash of 32 bytes, a salt of 16 to 64, and 1 to %d iterations", maxIterations)
		}
	}
	for _, s := range u.Tokens {
		if err := tokens.add(s.Id); err != nil {
			return fmt.Errorf("token %.64q: %w", s.Id, err)
		}
		if len(s.Hash) != sha256.Size || taken[string(s.Hash)] {
			return fmt.Errorf("token %q needs a unique hash of 32 bytes", s.Id)
		}
		taken[string(s.Hash)] = true
	}
	for _, name := range u.Certificates {
		if name == "" || taken[name] {
			return fmt.Errorf("the certificate name %.64q is empty or belongs to a user already", name)
		}
		taken[name] = true
	}
	return nil
}

func validateGrants(grants []*pdpb.Grant) error {
	if len(grants) > maxItems {
		return fmt.Errorf("more than %d grants: use common prefixes", maxItems)
	}
	return nil
}

func (p *Policy) hasAdministrator() bool {
	for id, u := range p.identities {
		if id.proof != "" && id.ExpiresAtMs == 0 && u.Administers() {
			return true
		}
	}
	return false
}
