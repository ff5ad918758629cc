// Package login finds the credentials of a command-line tool. No flag takes a secret itself,
// because other users of the machine can read the process list.
package login

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/pflag"
	"golang.org/x/term"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/text/input"
)

// Source is one place that may name credentials: flags, the environment or a profile.
type Source struct {
	User, PasswordFile, TokenFile string

	password, token string
}

// AddFlags defines the flags --user, --password-file and --token-file, which store their values in s.
func (s *Source) AddFlags(flags *pflag.FlagSet) {
	flags.StringVar(&s.User, "user", "", "user `name`; alone, it prompts for the password (default $MIRUVOR_USER, else admin if a password is given)")
	flags.StringVar(&s.PasswordFile, "password-file", "", "`file` with the user's password (default $MIRUVOR_PASSWORD_FILE or $MIRUVOR_PASSWORD)")
	flags.StringVar(&s.TokenFile, "token-file", "", "`file` with a token (default $MIRUVOR_TOKEN_FILE or $MIRUVOR_TOKEN)")
}

func environment() Source {
	return Source{
		User: os.Getenv("MIRUVOR_USER"), PasswordFile: os.Getenv("MIRUVOR_PASSWORD_FILE"), TokenFile: os.Getenv("MIRUVOR_TOKEN_FILE"),
		password: os.Getenv("MIRUVOR_PASSWORD"), token: os.Getenv("MIRUVOR_TOKEN"),
	}
}

// BesideCertificate decides whether to use the saved profile when the only credential on the command line is a client
// certificate. Normally it returns an empty Source, so that the certificate identifies the user.
//
// Credentials in environment variables take precedence over the certificate. If there are any, BesideCertificate
// warns. It then returns the profile, which may supply a missing user name or password.
func BesideCertificate(profile Source, warn func(string)) Source {
	if environment() == (Source{}) {
		return Source{}
	}
	warn("the user, password or token in the MIRUVOR_ variables decides who acts, not --tls-cert: unset them, or give --user")
	return profile
}

// Login holds the credentials that Find has read.
type Login struct {
	access.Credentials
	tokenFile string
}

// Current returns the credentials with the token that is now in the token file, which may have changed since the
// login. If the file is unreadable or is a pipe, Current returns the original credentials.
func (l Login) Current() access.Credentials {
	if info, err := os.Stat(l.tokenFile); err != nil || !info.Mode().IsRegular() {
		return l.Credentials
	}
	token, err := access.ReadSecretFile(l.tokenFile)
	if err != nil {
		return l.Credentials
	}
	return access.Credentials{User: l.User, Secret: token}
}

// Find looks for credentials in three sources, in this order: the flags, the environment and the saved profile. The
// first user name wins, and Find skips any source that names a different user. If it finds a user but no password or
// token, it prompts for the password. Finding no credentials at all is not an error.
func Find(ctx context.Context, flags, profile Source, prompt Prompt) (c Login, err error) {
	env := environment()
	for _, path := range []*string{&env.PasswordFile, &env.TokenFile} {
		if *path, err = input.Path(*path, prompt.warn); err != nil {
			return c, fmt.Errorf("MIRUVOR_PASSWORD_FILE or MIRUVOR_TOKEN_FILE: %w", err)
		}
	}
	for _, s := range []*Source{&flags, &env, &profile} {
		if c.User = cmp.Or(c.User, s.User); s.User != "" && s.User != c.User {
			continue
		}
		if s == &profile && s.mayBelongToAnother(c.User) {
			if c.Secret, err = prompt.Ask(ctx, "Password of "+c.User); !errors.Is(err, ErrNoTerminal) {
				return c, err
			}
			// Asking for the password has failed, because there is no terminal. Fall back to the password or token in
			// the saved profile, although it may belong to another user.
			prompt.warn("trying the profile's secret for " + c.User + ": give --password-file, or name the user in the profile")
		}
		switch password, token := s.PasswordFile+s.password != "", s.TokenFile+s.token != ""; {
		case password && token:
			return c, errors.New("both a password and a token are given: choose one")
		case token:
			c.tokenFile = s.TokenFile
			c.Secret, err = read(s.TokenFile, s.token, "MIRUVOR_TOKEN")
			return c, err
		case password:
			c.User = cmp.Or(c.User, env.User, profile.User, access.FirstAdministrator)
			c.Secret, err = read(s.PasswordFile, s.password, "MIRUVOR_PASSWORD")
			return c, err
		}
	}
	if c.User == "" {
		return c, nil
	}
	if c.Secret, err = prompt.Ask(ctx, "Password of "+c.User); errors.Is(err, ErrNoTerminal) {
		return c, fmt.Errorf("%w: use --password-file or MIRUVOR_PASSWORD", err)
	}
	return c, err
}

// mayBelongToAnother reports whether s has a password or token without a user name, which might not be the given
// user's. Such a password is assumed to belong to "admin" (access.FirstAdministrator). Such a token could belong to
// anyone.
func (s Source) mayBelongToAnother(user string) bool {
	return s.User == "" && user != "" && (s.TokenFile != "" || (s.PasswordFile != "" && user != access.FirstAdministrator))
}

func read(path, value, variable string) (string, error) {
	if path != "" {
		return access.ReadSecretFile(path)
	}
	return access.ReadSecret(strings.NewReader(value), variable)
}

// ErrNoTerminal is returned by Prompt.Ask if standard input is not a terminal, as in a script.
var ErrNoTerminal = errors.New("cannot ask for a password, because standard input is not a terminal")

// Prompt asks for secrets.
type Prompt struct {
	In  io.Reader
	Out io.Writer
}

func (p Prompt) warn(warning string) { fmt.Fprintln(p.Out, "warning:", warning) }

// Ask reads a line without echo. It restores the terminal if ctx ends first.
func (p Prompt) Ask(ctx context.Context, question string) (string, error) {
	in, ok := p.In.(*os.File)
	if !ok {
		return "", ErrNoTerminal
	}
	fd := int(in.Fd())
	state, err := term.GetState(fd)
	if err != nil {
		return "", ErrNoTerminal
	}
	fmt.Fprintf(p.Out, "%s: ", question)
	defer fmt.Fprintln(p.Out)
	typed := make(chan []byte, 1)
	go func() {
		line, _ := term.ReadPassword(fd) // a failure gives an empty answer
		typed <- line
	}()
	select {
	case line := <-typed:
		return access.ReadSecret(strings.NewReader(string(line)), "the answer")
	case <-ctx.Done():
		return "", errors.Join(ctx.Err(), term.Restore(fd, state))
	}
}
