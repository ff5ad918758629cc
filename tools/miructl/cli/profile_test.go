package cli

import (
	"io"
	"os"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/miruvor/miruvor/tools/internal/login"
	"github.com/miruvor/miruvor/tools/miructl/bundle"
)

// withProfile returns the settings of a command line, in a home directory with a default profile
// and the password file pw.
func withProfile(t *testing.T, text, args string) (e *env, err error) {
	t.Helper()
	t.Chdir(t.TempDir())
	t.Setenv("HOME", ".")
	for _, name := range []string{"XDG_CONFIG_HOME", "MIRUVOR_PROFILE", "MIRUVOR_ENDPOINTS"} {
		t.Setenv(name, "")
	}
	os.MkdirAll(".config/miruvor", 0o700)
	os.WriteFile(".config/miruvor/profile.yaml", []byte(text), 0o600)
	os.WriteFile("pw", []byte("secret"), 0o600)
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	e = &env{}
	e.addFlags(flags)
	if err := flags.Parse(strings.Fields(args)); err != nil {
		t.Fatal(err)
	}
	err = e.validate(func(string) {})
	return e, err
}

func TestProfilesAreReadAsPeopleWriteThem(t *testing.T) {
	const crlf = "endpoints:\r\n  - a:1\r\n  - b:2\r\ntls_ca: ./ca\r\n"
	for _, text := range []string{
		crlf, "\ufeff# comment\r\n" + crlf, "\xff\xfe" + strings.Join(strings.Split(crlf, ""), "\x00") + "\x00",
		"---\n# comment\n---\n" + crlf, crlf + "user:",
		"endpoints: a:1, b:2\ntls_ca: ~/ca", "endpoints: ['a:1,b:2']\ntls-ca: ${HOME}/ca",
	} {
		if e, err := withProfile(t, text, ""); err != nil || e.TLS.CA != "./ca" || strings.Join(e.Endpoints, " ") != "a:1 b:2" {
			t.Errorf("%q: %+v, %v", text, e, err)
		}
	}
	for text, want := range map[string]string{
		"user: a\n---\nuser: b":           "second document",
		"user: [a]":                       "profile.yaml:1: user has a list",
		"tls_ca: a\ntls-ca: b":            "two spellings",
		"\ntls_ca: ${XDG_CONFIG_HOME}/ca": "profile.yaml:2: tls_ca: the variable XDG_CONFIG_HOME",
	} {
		if _, err := withProfile(t, text, ""); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %s", text, err, want)
		}
	}
}

func TestACertificateOnTheCommandLineReplacesTheIdentityOfTheProfile(t *testing.T) {
	for args, want := range map[string]string{
		"":                              "ca own admin",
		"--tls-cert own":                "ca own admin",
		"--tls-cert ann":                "ca ann ",
		"--tls-cert ann --tls-ca other": "other ann ",
		"--tls-cert ann --user admin":   "ca ann admin",
	} {
		e, err := withProfile(t, "{tls_ca: ca, tls_cert: own, password_file: pw}", args)
		if err != nil {
			t.Fatal(err)
		}
		c, err := login.Find(t.Context(), e.login, e.profileLogin, login.Prompt{Out: io.Discard})
		if got := e.TLS.CA + " " + e.TLS.Cert + " " + c.User; err != nil || got != want {
			t.Errorf("%q: got %q (%v), want %q", args, got, err, want)
		}
	}
}

func TestTheProfileOfAPlanMovesWithItsDirectory(t *testing.T) {
	t.Chdir(t.TempDir())
	if _, err := bundle.Dir("first").Init([]string{"a", "b", "c"}, bundle.Options{}); err != nil {
		t.Fatal(err)
	}
	os.Rename("first", "moved")
	t.Setenv("MIRUVOR_PROFILE", "moved/profile.yaml")
	if p, err := readProfile(func(string) {}); err != nil || p.tls.CA != "moved/ca.pem" || p.login.PasswordFile != "moved/admin-password" {
		t.Errorf("got %+v, %v", p, err)
	}
}
