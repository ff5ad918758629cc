package login

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestFlagsPrecedeTheEnvironmentAndTheProfile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "secret")
	os.WriteFile(file, []byte("file\n"), 0o600)
	for i, c := range []struct {
		flags, env, profile Source
		want                string
	}{
		{want: "<:>"},
		{flags: Source{PasswordFile: file}, env: Source{token: "env"}, want: "<admin:file>"},
		{flags: Source{PasswordFile: file}, profile: Source{User: "ann"}, want: "<ann:file>"},
		{flags: Source{TokenFile: file}, env: Source{User: "ann"}, want: "<:file>"},
		{flags: Source{User: "ann"}, env: Source{password: "env"}, profile: Source{PasswordFile: file}, want: "<ann:env>"},
		{flags: Source{User: "bob"}, profile: Source{User: "ann", PasswordFile: file}, want: "not a terminal"},
		{env: Source{password: "a", token: "b"}, want: "choose one"},
		{flags: Source{TokenFile: file + "2"}, want: "no such file"},
	} {
		for name, value := range map[string]string{"USER": c.env.User, "PASSWORD": c.env.password, "TOKEN": c.env.token, "PASSWORD_FILE": "", "TOKEN_FILE": ""} {
			t.Setenv("MIRUVOR_"+name, value)
		}
		found, err := Find(t.Context(), c.flags, c.profile, Prompt{})
		got := "<" + found.User + ":" + found.Secret + ">"
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("row %d: %s, want %s", i, got, c.want)
		}
	}
}
