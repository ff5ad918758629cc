package access

import (
	"cmp"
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
	// FirstAdministrator is the name of the initial user of a cluster that requires authentication.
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

// These are the ways in which a caller can authenticate.
const (
	Anonymous Method = iota
	ByPassword
	ByToken
	ByCertificate
)

// Identity records who a caller is and how it has authenticated. The zero value stands for a caller without
// credentials.
type Identity struct {
	User   string
	Method Method
	// TokenName is set if Method is ByToken.
	TokenName string
	// ExpiresAtMs is the Unix time from which Policy.Resolve rejects the identity. Zero means never.
	ExpiresAtMs int64

	// proof identifies the credential that the caller presented, so that removing the credential invalidates the
	// Identity. For a password or token, it is the stored hash. For a certificate, it is the matching name in the
	// user's list of certificates.
	proof string
}

// Login names a client in logs and reports. TokenName is empty unless the client has used a token.
type Login struct{ User, TokenName string }

// Policy is an immutable snapshot of users and their rights.
type Policy struct {
	record       *pdpb.AccessPolicy
	users        map[string]*User
	identities   map[Identity]*User // the enabled users, with an entry for each of their credentials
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
	id := Identity{User: user, Method: m, ExpiresAtMs: s.ExpiresAtMs, proof: string(s.Hash)}
	if m == ByToken {
		id.TokenName = s.Id
	}
	return id
}

// Enabled reports whether callers must authenticate. The other methods of Policy ignore this setting.
func (p *Policy) Enabled() bool { return p.record.Enabled }

// Record returns the stored form of the policy, including the hashes of secrets. The caller must not change it.
func (p *Policy) Record() *pdpb.AccessPolicy { return p.record }

// User returns the named user, even if the user is disabled. It returns nil for an unknown name.
func (p *Policy) User(name string) *User { return p.users[name] }

// Resolve returns the current rights of a caller that has authenticated earlier. It fails if the user has since been
// disabled or removed, or if the credential has been removed or has expired.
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

// MayBelongToNamespace reports whether credentials that are wrong, expired or revoked could be meant for a namespace.
// Their client must not be served as anonymous, because it would then use the keys of the root.
func (p *Policy) MayBelongToNamespace(c Credentials) bool {
	if c.Ticket || IsToken(c.Secret) {
		// An unknown token does not say whose it was. The WatchKey is created with the first namespace, and stays.
		return len(p.record.Namespaces)+len(p.record.WatchKey) > 0
	}
	if p.record.UsersWithheld {
		return len(p.record.Namespaces) > 0 && cmp.Or(c.User, DefaultUser) != DefaultUser
	}
	u := p.users[cmp.Or(c.User, DefaultUser)]
	return c != Credentials{} && u != nil && u.confined && !u.record.Anonymous
}

// Certificate returns the identity of the user to whom a verified client certificate belongs. It first looks for a
// user whose name is the certificate's common name. It then looks for the common name and the subject alternative
// names in the users' lists of certificates. It returns the zero Identity if cert is nil or belongs to no user.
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
