package access

import (
	"bytes"
	"context"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/proto/pdpb"
)

var now = time.UnixMilli(1000)

func hashed(password string) []*pdpb.Secret {
	s, _ := HashPassword(password, 1)
	return []*pdpb.Secret{s}
}

// shop has the users admin and ann, and returns a token of ann that expires a second from now.
func shop() (*pdpb.AccessPolicy, string) {
	token, secret := NewToken("ci")
	secret.ExpiresAtMs = 2000
	return &pdpb.AccessPolicy{
		Enabled: true,
		Roles: []*pdpb.AccessRole{{Name: "shop", Grants: []*pdpb.Grant{
			{Prefix: []byte("shop/"), Read: true},
			{Prefix: []byte("tmp/"), Admin: true},
			{Prefix: []byte("motd"), Exact: true, Read: true},
			{Prefix: []byte("news."), Channel: true, Read: true},
		}}},
		Users: []*pdpb.User{
			{Name: "admin", Roles: []string{RoleAdmin}, Passwords: hashed("root")},
			{
				Name: "ann", Roles: []string{"shop"}, Passwords: hashed("a:b"), Tokens: []*pdpb.Secret{secret},
				Certificates: []string{"shop.test"}, Grants: []*pdpb.Grant{{Prefix: []byte("shop/cart/"), Write: true}},
			},
		},
	}, token
}

func TestRightsAreTheUnionOfGrants(t *testing.T) {
	record, _ := shop()
	u := Compile(record).User("ann")
	for i, c := range []struct {
		check func(Right, []byte) bool
		need  Right
		name  string
		want  bool
	}{
		{u.Key, Read, "shop/1", true},
		{u.Key, Read, "shop", false},
		{u.Key, Read | Write, "shop/1", false},
		{u.Key, Read | Write, "shop/cart/1", true},
		{u.Key, Write, "tmp/1", true},
		{u.Key, Read, "motd", true},
		{u.Key, Read, "motd2", false},
		{u.Key, Read, "news.1", false},
		{u.Prefix, Read, "motd", false},
		{u.Prefix, Admin, "tmp/a", true},
		{u.Prefix, Admin, "", false},
		{u.Channel, Read, "news.1", true},
		{u.Channel, Write, "news.1", false},
		{u.Channel, Read, "shop/1", false},
		{u.ChannelPrefix, Read, "news", false},
	} {
		if got := c.check(c.need, []byte(c.name)); got != c.want {
			t.Errorf("row %d: %v on %q is %v", i, c.need, c.name, got)
		}
	}
}

func TestCredentialsIdentifyOnlyTheirUser(t *testing.T) {
	record, token := shop()
	p, a := Compile(record), NewAuthenticator()
	for c, want := range map[Credentials]string{
		{User: "ann", Secret: "a:b"}:       "ann",
		{User: "ann", Secret: token}:       "ann",
		{Secret: token}:                    "ann",
		{User: DefaultUser, Secret: token}: "ann",
		{User: "ann", Secret: "root"}:      "",
		{User: "admin", Secret: token}:     "",
		{User: "ann", Secret: ""}:          "",
		{User: "bob", Secret: "a:b"}:       "",
	} {
		parsed, _ := ParseHeader(c.Header())
		if id, err := a.Authenticate(t.Context(), p, parsed, now); id.User != want || (err == nil) != (want != "") {
			t.Errorf("%s with %q is %q, %v", c.User, c.Secret, id.User, err)
		}
	}
	for name, want := range map[string]string{"admin": "admin", "other": "ann", tlsconfig.NodeName: ""} {
		if id := p.Certificate(&x509.Certificate{Subject: pkix.Name{CommonName: name}, DNSNames: []string{"shop.test"}}); id.User != want {
			t.Errorf("the certificate of %s is user %q", name, id.User)
		}
	}
	if _, err := a.Authenticate(t.Context(), p, Credentials{Secret: token}, now.Add(time.Second)); err == nil {
		t.Error("an expired token is valid")
	}
}

func TestAChangeEndsLoginsAndCachedPasswords(t *testing.T) {
	for name, change := range map[string]func(*pdpb.User){
		"disabled": func(u *pdpb.User) { u.Disabled = true },
		"replaced": func(u *pdpb.User) { u.Passwords, u.Tokens = hashed("new"), nil },
	} {
		record, token := shop()
		a, next := NewAuthenticator(), proto.CloneOf(record)
		change(next.Users[1])
		for _, c := range []Credentials{{User: "ann", Secret: "a:b"}, {User: "ann", Secret: token}} {
			id, err := a.Authenticate(t.Context(), Compile(record), c, now)
			if err != nil {
				t.Fatal(err)
			}
			_, open := Compile(next).Resolve(id, now)
			if _, again := a.Authenticate(t.Context(), Compile(next), c, now); open == nil || again == nil {
				t.Errorf("%s: the old login gives %v, a new one %v", name, open, again)
			}
		}
	}
}

func TestHashesAreCachedAndBounded(t *testing.T) {
	record, token := shop()
	p, a := Compile(record), NewAuthenticator()
	var pool sync.WaitGroup
	for range 500 {
		pool.Go(func() { a.Authenticate(t.Context(), p, Credentials{User: "ann", Secret: "a:b"}, now) })
	}
	pool.Wait()
	if a.Hashes() > uint64(cap(a.slots)) {
		t.Errorf("one password took %d hashes", a.Hashes())
	}
	for range cap(a.slots) {
		a.acquire(t.Context())
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	for c, want := range map[Credentials]error{{User: "ann", Secret: "a:b"}: nil, {Secret: token}: nil, {User: "admin", Secret: "root"}: ErrBusy} {
		if _, err := a.Authenticate(ended, p, c, now); !errors.Is(err, want) {
			t.Errorf("%v while all slots are taken: %v", c, err)
		}
	}
}

func TestInvalidPoliciesAreRefused(t *testing.T) {
	type policy = *pdpb.AccessPolicy
	for i, c := range []struct {
		want   string
		change func(policy)
	}{
		{"no administrator", func(p policy) { p.Users = p.Users[1:] }},
		{"no administrator", func(p policy) { p.Users[0].Disabled = true }},
		{"no administrator", func(p policy) { p.Users[0].Roles = nil }},
		{"no administrator", func(p policy) { p.Users[0].Passwords = nil }},
		{"no administrator", func(p policy) { p.Users[0].Passwords[0].ExpiresAtMs = 1 << 60 }},
		{"does not exist", func(p policy) { p.Roles = nil }},
		{"exists already", func(p policy) { p.Roles[0].Name = RoleAdmin }},
		{"letters", func(p policy) { p.Users[1].Name = "a:b" }},
		{"reserved", func(p policy) { p.Users[1].Name = tlsconfig.NodeName }},
		{"without credentials", func(p policy) { p.Users[1].Anonymous = true }},
		{"iterations", func(p policy) { p.Users[1].Passwords[0].Iterations = 1 << 30 }},
		{"belongs to a user", func(p policy) { p.Users[0].Certificates = p.Users[1].Certificates }},
	} {
		p, _ := shop()
		c.change(p)
		if err := Validate(p); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("row %d: %v, want %q", i, err, c.want)
		}
	}
}

func TestSecretFilesAreReadAsEditorsSaveThem(t *testing.T) {
	for _, text := range []string{`"pä ß"`, "\"pä ß\"\n", "\ufeff\"pä ß\"\r\n\r\n"} {
		if got, err := ReadSecret(strings.NewReader(text), "f"); got != `"pä ß"` {
			t.Errorf("%q gives %q, %v", text, got, err)
		}
	}
	for text, want := range map[string]string{" \n": "empty", "\xff\xfea\x00": "UTF-16", "a\nb": "several lines", strings.Repeat("a", 5000): "more than"} {
		if _, err := ReadSecret(strings.NewReader(text), "f"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.20q gives %v", text, err)
		}
	}
}

func TestTheAuditLogKeepsActionsThroughFloodsRotationAndErrors(t *testing.T) {
	var fallback bytes.Buffer
	path := filepath.Join(t.TempDir(), "audit")
	a, err := OpenAudit(path, slog.New(slog.NewTextHandler(&fallback, &slog.HandlerOptions{Level: slog.LevelError})))
	if err != nil {
		t.Fatal(err)
	}
	a.refusals.SetLimit(0)
	for range refusalBurst + 7 {
		a.Record(Event{Outcome: Refused})
	}
	os.Rename(path, path+".1")
	a.Record(Event{Target: "two\nlines", Outcome: Done})
	if text, _ := os.ReadFile(path); bytes.Count(text, []byte("\n")) != 1 || !bytes.Contains(text, []byte(`"refusals_omitted":7`)) {
		t.Errorf("the new file has %s", text)
	}
	os.RemoveAll(filepath.Dir(path))
	a.Record(Event{Action: "SetConfig", Outcome: Done})
	if !strings.Contains(fallback.String(), "SetConfig") {
		t.Errorf("the log has %q", &fallback)
	}
}

func TestAClusterWithoutUsersHashesNothing(t *testing.T) {
	a := NewAuthenticator()
	if _, err := a.Authenticate(t.Context(), Compile(nil), Credentials{Secret: "of a proxy"}, now); !errors.Is(err, ErrBadCredentials) || a.Hashes() > 0 {
		t.Errorf("%d hashes: %v", a.Hashes(), err)
	}
}
