package access

import (
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/proto/pdpb"
)

const (
	// DefaultUser is the user that is assumed when a client sends a password without a user name, as in Redis.
	DefaultUser = "default"
	// FirstAdministrator is the user with which a protected cluster starts.
	FirstAdministrator = "admin"
)

// Errors of authentication. They do not reveal whether a user exists.
var (
	ErrNoCredentials  = errors.New("authentication required: give a user and password, a token, or a user's client certificate")
	ErrBadCredentials = errors.New("authentication failed: the user, password or token is wrong, expired or disabled")
	ErrBusy           = errors.New("too many passwords are being checked: try again, or use a token")
)

// Method is a way to authenticate.
type Method uint8

// The methods.
const (
	Anonymous Method = iota
	ByPassword
	ByToken
	ByCertificate
)

// Identity is a successful authentication. The zero value is a caller without credentials.
type Identity struct {
	User   string
	Method Method
	// ExpiresAtMs is the Unix time from which Policy.Resolve rejects the identity. Zero means never.
	ExpiresAtMs int64

	proof string // the hash of the secret, or the certificate name that the user's record lists
}

// Policy is an immutable snapshot of users and their rights.
type Policy struct {
	record       *pdpb.AccessPolicy
	users        map[string]*User
	identities   map[Identity]*User // maps each identity of an enabled user to that user
	tokens       map[string]Identity
	certificates map[string]Identity
	namespaces   map[string]*pdpb.Namespace // the namespaces by name, except any that are being removed
}

// Compile builds a Policy from a stored record, which must not change afterwards. A nil record gives the policy of a
// cluster without authentication.
func Compile(record *pdpb.AccessPolicy) *Policy {
	if record == nil {
		record = &pdpb.AccessPolicy{}
	}
	p := &Policy{
		record: record, users: map[string]*User{}, identities: map[Identity]*User{},
		tokens: map[string]Identity{}, certificates: map[string]Identity{}, namespaces: map[string]*pdpb.Namespace{},
	}
	for _, n := range record.Namespaces {
		if !n.Removing {
			p.namespaces[n.Name] = n
		}
	}
	roles := map[string][]*pdpb.Grant{}
	for _, r := range slices.Concat(record.Roles, BuiltinRoles()) {
		roles[r.Name] = r.Grants
	}
	for _, r := range record.Users {
		u := &User{record: r, grants: [][]*pdpb.Grant{r.Grants}, hasKeyspaces: p.HasKeyspaces()}
		for _, name := range r.Roles {
			u.grants = append(u.grants, roles[name])
		}
		if r.Namespace != "" {
			u = u.confinedTo(p.namespaces[r.Namespace])
		}
		p.users[r.Name] = u
		if !r.Disabled {
			p.addIdentities(u)
		}
	}
	return p
}

func (p *Policy) addIdentities(u *User) {
	p.identities[Identity{User: u.Name(), Method: ByCertificate}] = u
	if u.record.Anonymous {
		p.identities[Identity{}] = u
	}
	for _, s := range u.record.Passwords {
		p.identities[identityOf(u.Name(), ByPassword, s)] = u
	}
	for _, s := range u.record.Tokens {
		id := identityOf(u.Name(), ByToken, s)
		p.identities[id], p.tokens[id.proof] = u, id
		if s.Namespace != "" && !u.confined {
			p.identities[id] = u.confinedTo(p.namespaces[s.Namespace])
		}
	}
	for _, name := range u.record.Certificates {
		id := Identity{User: u.Name(), Method: ByCertificate, proof: name}
		p.identities[id], p.certificates[name] = u, id
	}
}

func identityOf(user string, m Method, s *pdpb.Secret) Identity {
	return Identity{User: user, Method: m, ExpiresAtMs: s.ExpiresAtMs, proof: string(s.Hash)}
}

// Enabled reports whether callers must authenticate. The other methods of Policy ignore this setting.
func (p *Policy) Enabled() bool { return p.record.Enabled }

// Record returns the record that was passed to Compile, including the hashes of secrets. The caller must not change
// it.
func (p *Policy) Record() *pdpb.AccessPolicy { return p.record }

// User returns the named user, even if the user is disabled. It returns nil for an unknown name.
func (p *Policy) User(name string) *User { return p.users[name] }

// Resolve returns the user of an identity. It fails once the user is disabled or removed, or
// the credential is removed or expired.
func (p *Policy) Resolve(id Identity, now time.Time) (*User, error) {
	u := p.identities[id]
	switch {
	case u == nil && id.Method == Anonymous:
		return nil, ErrNoCredentials
	case u == nil, id.ExpiresAtMs != 0 && now.UnixMilli() >= id.ExpiresAtMs:
		return nil, ErrBadCredentials
	}
	return u, nil
}

// Certificate returns the identity of a verified client certificate. That is the user named by the certificate's
// common name, or else a user that lists one of the certificate's names. It is the zero Identity if cert is nil or
// belongs to no user.
func (p *Policy) Certificate(cert *x509.Certificate) Identity {
	if cert == nil || cert.Subject.CommonName == tlsconfig.NodeName {
		return Identity{}
	}
	if name := cert.Subject.CommonName; p.users[name] != nil {
		return Identity{User: name, Method: ByCertificate}
	}
	names := slices.Concat([]string{cert.Subject.CommonName}, cert.DNSNames, cert.EmailAddresses)
	for _, uri := range cert.URIs {
		names = append(names, uri.String())
	}
	for _, name := range names {
		if id, ok := p.certificates[name]; ok {
			return id
		}
	}
	return Identity{}
}

func (p *Policy) token(token string) (Identity, bool) {
	hash := sha256.Sum256([]byte(token))
	id, ok := p.tokens[string(hash[:])]
	return id, ok
}
