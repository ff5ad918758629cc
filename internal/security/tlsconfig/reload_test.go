package tlsconfig_test

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/credentials"

	"github.com/miruvor/miruvor/internal/security/authority"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/internal/testutil/tlstest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
)

const day = 24 * time.Hour

func must[T any](v T, err error) T {
	check(err)
	return v
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// issue writes a node certificate of one year, unless change says otherwise.
func issue(ca tlstest.Authority, change func(*x509.Certificate)) tlsconfig.Files {
	c := must(authority.Node())
	valid(-day, 365*day)(c)
	change(c)
	os.Remove(string(ca.Dir) + "/node.pem")
	files := must(ca.Issue("node", c, authority.Validity{From: c.NotBefore, Until: c.NotAfter}))
	files.RequireRole = true
	return files
}

func valid(from, until time.Duration) func(*x509.Certificate) {
	return func(c *x509.Certificate) { c.NotBefore, c.NotAfter = time.Now().Add(from), time.Now().Add(until) }
}

func TestOpenRefusesOrReportsWhatPeersWillNotAccept(t *testing.T) {
	ca := tlstest.NewAuthority(t)
	for _, c := range []struct {
		change  func(*x509.Certificate)
		refused bool
		want    string
	}{
		{valid(-2*day, -day), true, "expired on"},
		{func(c *x509.Certificate) { c.Subject.CommonName = "alice" }, true, `common name "alice"`},
		{func(c *x509.Certificate) { c.ExtKeyUsage = c.ExtKeyUsage[1:] }, true, "serverAuth"},
		{func(c *x509.Certificate) { c.ExtKeyUsage = c.ExtKeyUsage[:1] }, false, "clientAuth"},
		{func(c *x509.Certificate) { c.DNSNames = nil }, false, "does not have localhost"},
		{valid(day, 2*day), false, "check the clocks"},
		{valid(-300*day, 29*day), false, "expires on"},
		{valid(-300*day, 31*day), false, "[]"},
		{valid(-61*day, 29*day), false, "[]"},
		{func(c *x509.Certificate) { c.ExtKeyUsage = nil }, false, "[]"},
	} {
		files, err := issue(ca, c.change).Open("localhost")
		if said := fmt.Sprint(err, files.Report().Issues); (err != nil) != c.refused || !strings.Contains(said, c.want) {
			t.Errorf("got %s; want %q, refused: %v", said, c.want, c.refused)
		}
	}
	if _, err := (tlsconfig.Files{RequireRole: true}).Open(); err == nil {
		t.Error("a role is required without TLS")
	}
}

func TestExpiryOfTheAuthorityIsReported(t *testing.T) {
	ca := tlstest.NewAuthority(t)
	check(ca.Rotate(authority.Validity{From: time.Now().Add(-300 * day), Until: time.Now().Add(day)}))
	if said := must(ca.Node(t).Open()).Report().Worst().What; !strings.Contains(said, "authority that expires") {
		t.Errorf("the issue is %q", said)
	}
}

func TestRolesOnEachKindOfPort(t *testing.T) {
	ca := tlstest.NewAuthority(t)
	lenient, alice, foreign := ca.Node(t), ca.Client(t, "alice"), tlstest.NewAuthority(t).Node(t)
	lenient.ClientCertOptional, foreign.CA = true, ca.CA()
	strict := lenient
	strict.RequireRole = true
	for name, c := range map[string]struct {
		server, client   tlsconfig.Files
		public, internal bool
		peer             tlsconfig.Peer
	}{
		"node":                {strict, strict, true, true, tlsconfig.Peer{Verified: true, Node: true}},
		"user":                {strict, alice, true, false, tlsconfig.Peer{Verified: true, User: "alice"}},
		"user, no roles":      {lenient, alice, true, true, tlsconfig.Peer{Verified: true, User: "alice"}},
		"anonymous":           {strict, ca.Anonymous(), true, false, tlsconfig.Peer{}},
		"anonymous, no roles": {lenient, ca.Anonymous(), true, false, tlsconfig.Peer{}},
		"foreign node":        {strict, foreign, false, false, tlsconfig.Peer{}},
	} {
		state, err := handshake(t, must(c.server.Server()), must(c.client.Client()))
		if peer := tlsconfig.PeerOf(&state); (err == nil) != c.public || peer != c.peer || c.server.AdmitsAsNode(peer) != c.internal {
			t.Errorf("%s on a port for clients: %+v, %v", name, peer, err)
		}
		if _, err := handshake(t, must(c.server.InternalServer()), must(c.client.Client())); (err == nil) != c.internal {
			t.Errorf("%s on an internal port: %v", name, err)
		}
	}
	other := issue(ca, func(c *x509.Certificate) { c.Subject.CommonName = "web" })
	if err := shake(t, other, strict); err == nil {
		t.Error("a node accepted a server without the role")
	}
}

func TestBothSidesFollowARotation(t *testing.T) {
	ca := tlstest.NewAuthority(t)
	server, client := must(must(ca.Node(t).Open()).Server()), must(ca.Client(t, "alice").Client())
	bob := ca.Client(t, "bob")
	resuming := credentials.NewTLS(&tls.Config{
		Certificates:       []tls.Certificate{must(tls.LoadX509KeyPair(bob.Cert, bob.Key))},
		InsecureSkipVerify: true, ClientSessionCache: tls.NewLRUClientSessionCache(1),
	})
	must(handshake(t, server, resuming))
	if !must(handshake(t, server, resuming)).DidResume {
		t.Error("the session was not resumed")
	}
	for i, step := range []func(){
		func() { check(ca.Rotate(authority.Days(900))) },
		func() { ca.Node(t) },
		func() { ca.Client(t, "alice") },
		func() { check(ca.DropOld()) },
	} {
		step()
		if _, err := handshake(t, server, client); err != nil {
			t.Fatalf("after step %d: %v", i, err)
		}
	}
	if _, err := handshake(t, server, resuming); err == nil {
		t.Error("a client of the dropped authority was admitted")
	}
}

func TestBadRenewalKeepsThePreviousFiles(t *testing.T) {
	for name, spoil := range map[string]func(tlstest.Authority, tlsconfig.Files){
		"missing":   func(_ tlstest.Authority, f tlsconfig.Files) { check(os.Remove(f.Cert)) },
		"empty":     func(_ tlstest.Authority, f tlsconfig.Files) { check(os.Truncate(f.CA, 0)) },
		"cut":       func(_ tlstest.Authority, f tlsconfig.Files) { check(os.Truncate(f.Cert, 200)) },
		"other key": func(ca tlstest.Authority, f tlsconfig.Files) { check(os.Rename(ca.Key(), f.Key)) },
		"expired":   func(ca tlstest.Authority, _ tlsconfig.Files) { issue(ca, valid(-2*day, -day)) },
		"other host": func(ca tlstest.Authority, _ tlsconfig.Files) {
			issue(ca, func(c *x509.Certificate) { c.DNSNames = nil })
		},
		"authority dropped early": func(ca tlstest.Authority, _ tlsconfig.Files) {
			check(ca.Rotate(authority.Days(900)))
			check(ca.DropOld())
		},
	} {
		ca := tlstest.NewAuthority(t)
		files := must(ca.Node(t).Open("localhost"))
		spoil(ca, files)
		if err := shake(t, files, files); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if _, err := files.Authorities(); err == nil {
			t.Errorf("%s: the files on disk count as usable", name)
		}
	}
}

func TestWatchReportsABadRenewalUntilItIsCorrected(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		ca := tlstest.NewAuthority(t)
		files := must(ca.Node(t).Open())
		first := files.Report().Cert
		go files.Watch(t.Context(), slog.New(slog.DiscardHandler))
		check(os.Remove(files.Key))
		<-time.After(3 * time.Second)
		if said := files.Report().Worst().What; !strings.Contains(said, files.Key) {
			t.Errorf("the issue is %q", said)
		}
		ca.Node(t)
		<-time.After(3 * time.Second)
		if r := files.Report(); len(r.Issues) > 0 || r.Cert.Equal(first) {
			t.Errorf("the renewal is not in use: %v", r.Issues)
		}
	})
}

func TestAStandingIssueHidesNoNewOne(t *testing.T) {
	ca := tlstest.NewAuthority(t)
	files := must(ca.Node(t).Open("not-in-the-certificate.test"))
	ca.Node(t)
	if _, err := files.Authorities(); err != nil {
		t.Errorf("a renewal with the same issue: %v", err)
	}
	check(ca.Rotate(authority.Days(900)))
	check(ca.DropOld())
	if err := shake(t, files, files); err != nil {
		t.Errorf("the authority was dropped early: %v", err)
	}
}

func TestAByteOrderMarkBeforeAnUnusedAuthorityIsOnlyAnIssue(t *testing.T) {
	files := tlstest.NewAuthority(t).Node(t)
	bundle := fmt.Sprintf("%s\ufeff%s", must(os.ReadFile(files.CA)), must(os.ReadFile(tlstest.NewAuthority(t).CA())))
	check(os.WriteFile(files.CA, []byte(bundle), 0o600))
	files, err := files.Open()
	if said := files.Report().Worst().What; err != nil || !strings.Contains(said, "byte order mark") {
		t.Errorf("the issue is %q: %v", said, err)
	}
}
