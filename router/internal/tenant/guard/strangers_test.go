package guard_test

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net/netip"
	"testing"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/protocol"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

func TestAnOpenClusterRefusesStrangers(t *testing.T) {
	token, secret := access.NewToken("t")
	users := []*pdpb.User{
		{Name: "ann", Roles: []string{access.RoleAdmin}, Tokens: []*pdpb.Secret{secret}},
		{Name: access.DefaultUser, Anonymous: true, Roles: []string{access.RoleAdmin}},
	}
	chain := []*x509.Certificate{{}}
	for name, c := range map[string]struct {
		remote, header string
		connection     *tls.ConnectionState
		refused        bool
	}{
		"loopback":          {remote: "127.0.0.2:1"},
		"loopback of IPv6":  {remote: "[::1]:1"},
		"another machine":   {remote: "192.0.2.1:1", refused: true},
		"TLS alone":         {remote: "192.0.2.1:1", connection: &tls.ConnectionState{}, refused: true},
		"wrong credentials": {remote: "192.0.2.1:1", header: "Bearer wrong", refused: true},
		"a token":           {remote: "192.0.2.1:1", header: "Bearer " + token},
		"a certificate":     {remote: "192.0.2.1:1", connection: &tls.ConnectionState{PeerCertificates: chain, VerifiedChains: [][]*x509.Certificate{chain}}},
	} {
		g := guard.Open()
		g.RefuseStrangers()
		caller := g.NewCaller(protocol.HTTP, netip.MustParseAddrPort(c.remote))
		caller.Present(c.connection, c.header)
		for revision, enabled := range []bool{false, true, false} {
			g.Enforce(&pdpb.AccessPolicy{Revision: uint64(revision), Enabled: enabled, Users: users})
			if err := caller.Err(); errors.Is(err, guard.ErrStranger) != (c.refused && !enabled) || (!c.refused && err != nil) {
				t.Errorf("%s, with authentication %v: %v", name, enabled, err)
			}
		}
	}
}
