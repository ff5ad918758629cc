package access

import (
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"fmt"
	"strings"

	"github.com/miruvor/miruvor/proto/pdpb"
)

const (
	// Iterations is the number of PBKDF2 iterations for hashing a new password. Unlike Argon2, PBKDF2 uses almost no
	// memory, so logins need no memory limit.
	Iterations = 600_000
	// MaxPasswordBytes bounds passwords and tokens.
	MaxPasswordBytes = 1024

	// tokenPrefix lets secret scanners recognize a token.
	tokenPrefix = "mvt_"
)

// HashPassword hashes a new password. Only tests may pass fewer iterations than the constant Iterations. A server
// that hashes a client's password calls Authenticator.Hash instead, which limits the number of concurrent hashes.
func HashPassword(password string, iterations uint32) (*pdpb.Secret, error) {
	if password == "" || len(password) > MaxPasswordBytes {
		return nil, fmt.Errorf("a password must have 1 to %d bytes", MaxPasswordBytes)
	}
	s := &pdpb.Secret{Id: strings.ToLower(rand.Text()[:8]), Salt: []byte(rand.Text()), Iterations: iterations}
	var err error
	s.Hash, err = derive(s, password)
	return s, err
}

func derive(s *pdpb.Secret, password string) ([]byte, error) {
	return pbkdf2.Key(sha256.New, password, s.Salt, int(s.Iterations), sha256.Size)
}

func matches(s *pdpb.Secret, password string) bool {
	hash, err := derive(s, password)
	return err == nil && subtle.ConstantTimeCompare(hash, s.Hash) == 1
}

// NewToken returns a new token and the record to store for it. The token has 128 random bits, so a fast hash protects
// it well enough.
func NewToken(id string) (string, *pdpb.Secret) {
	token := tokenPrefix + rand.Text()
	hash := sha256.Sum256([]byte(token))
	return token, &pdpb.Secret{Id: id, Hash: hash[:]}
}

// Credentials are what a caller presents. The field Secret is a password or a token. If the field User is empty, the
// secret is either a token of any user or the password of DefaultUser.
type Credentials struct {
	User   string
	Secret string `json:"-"`
	// Ticket says that Secret is a result of [Policy.Ticket].
	Ticket bool `json:"-"`
}

// String omits the secret.
func (c Credentials) String() string { return c.User }

// Header formats the credentials as the value of an Authorization header. It returns "" if c.Secret is empty.
func (c Credentials) Header() string {
	switch {
	case c.Secret == "":
		return ""
	case c.User == "":
		return "Bearer " + c.Secret
	}
	return "Basic " + base64.StdEncoding.EncodeToString([]byte(c.User+":"+c.Secret))
}

// ParseHeader reads the value of an Authorization header.
func ParseHeader(header string) (Credentials, error) {
	scheme, value, _ := strings.Cut(header, " ")
	value = strings.TrimSpace(value)
	if strings.EqualFold(scheme, "Bearer") && value != "" {
		return Credentials{Secret: value}, nil
	}
	if plain, err := base64.StdEncoding.DecodeString(value); err == nil && strings.EqualFold(scheme, "Basic") {
		if user, secret, ok := strings.Cut(string(plain), ":"); ok {
			return Credentials{User: user, Secret: secret}, nil
		}
	}
	return Credentials{}, fmt.Errorf("%w; send \"Basic base64(USER:PASSWORD)\" or \"Bearer TOKEN\"", ErrBadCredentials)
}
