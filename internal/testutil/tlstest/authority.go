package tlstest

import (
	"testing"

	"github.com/miruvor/miruvor/internal/security/authority"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
)

// Authority issues certificate files. Asking for the same certificate again renews its files in place.
type Authority struct{ authority.Dir }

// NewAuthority creates a certificate authority in a temporary directory.
func NewAuthority(t testing.TB) Authority {
	t.Helper()
	a := Authority{authority.Dir(t.TempDir())}
	if err := a.Init(authority.Days(3650)); err != nil {
		t.Fatal(err)
	}
	return a
}

// Node issues the certificate files for a daemon that listens on loopback.
func (a Authority) Node(t testing.TB) tlsconfig.Files {
	t.Helper()
	template, _ := authority.Node() // Node fails only for an invalid host
	files, err := a.Issue("node", template, authority.Days(365))
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// Client issues the certificate files for a user.
func (a Authority) Client(t testing.TB, user string) tlsconfig.Files {
	t.Helper()
	template, err := authority.Client(user)
	if err != nil {
		t.Fatal(err)
	}
	files, err := a.Issue(user, template, authority.Days(365))
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// Anonymous returns the TLS files for a client that trusts this authority but has no certificate of its own.
func (a Authority) Anonymous() tlsconfig.Files { return tlsconfig.Files{CA: a.CA()} }
