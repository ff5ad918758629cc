package login

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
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
		{flags: Source{User: "bob"}, profile: Source{PasswordFile: file}, want: "<bob:file>"},
		{env: Source{password: "a", token: "b"}, want: "choose one"},
		{flags: Source{TokenFile: file + "2"}, want: "no such file"},
	} {
		for name, value := range map[string]string{"USER": c.env.User, "PASSWORD": c.env.password, "TOKEN": c.env.token, "PASSWORD_FILE": "", "TOKEN_FILE": ""} {
			t.Setenv("MIRUVOR_"+name, value)
		}
		found, err := Find(t.Context(), c.flags, c.profile, Prompt{Out: io.Discard})
		got := "<" + found.User + ":" + found.Secret + ">"
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, c.want) {
			t.Errorf("row %d: %s, want %s", i, got, c.want)
		}
	}
}

func TestAnotherUserThanThatOfTheProfileIsAskedForAPassword(t *testing.T) {
	file := filepath.Join(t.TempDir(), "secret")
	os.WriteFile(file, []byte("file\n"), 0o600)
	for user, want := range map[string]string{"ann": "typed", "admin": "file", "": "file"} {
		got, err := Find(t.Context(), Source{User: user}, Source{PasswordFile: file}, Prompt{In: terminal(t, "typed\n"), Out: io.Discard})
		if err != nil || got.Secret != want {
			t.Errorf("user %q has the secret %q (%v), want %q", user, got.Secret, err, want)
		}
	}
}

func TestATokenFileIsReadAgainUnlessItIsGoneOrAPipe(t *testing.T) {
	file := filepath.Join(t.TempDir(), "token")
	os.WriteFile(file, []byte("first\n"), 0o600)
	found, err := Find(t.Context(), Source{TokenFile: file}, Source{}, Prompt{Out: io.Discard})
	if err != nil {
		t.Fatal(err)
	}
	expectAfter := func(err error, want string) {
		t.Helper()
		if got := found.Current().Secret; err != nil || got != want {
			t.Errorf("got %q (%v), want %q", got, err, want)
		}
	}
	expectAfter(os.WriteFile(file, []byte("second\n"), 0o600), "second")
	expectAfter(os.Remove(file), "first")
	expectAfter(unix.Mkfifo(file, 0o600), "first")
}

// terminal returns a pseudo-terminal on which the text was typed.
func terminal(t *testing.T, text string) *os.File {
	keyboard, err := os.OpenFile("/dev/ptmx", os.O_RDWR, 0)
	if err != nil {
		t.Skipf("needs pseudo-terminals: mount /dev/pts\n%v", err)
	}
	t.Cleanup(func() { keyboard.Close() })
	unix.IoctlSetPointerInt(int(keyboard.Fd()), unix.TIOCSPTLCK, 0)
	number, err := unix.IoctlGetInt(int(keyboard.Fd()), unix.TIOCGPTN)
	if err != nil {
		t.Fatal(err)
	}
	in, err := os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { in.Close() })
	keyboard.WriteString(text)
	return in
}
