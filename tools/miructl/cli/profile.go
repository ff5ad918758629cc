package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/internal/text/input"
	"github.com/miruvor/miruvor/tools/internal/login"
)

// profile holds the user's default connection settings.
type profile struct {
	endpoints []string
	tls       tlsconfig.Files
	login     login.Source
}

// readProfile reads the user's default connection settings from the file that MIRUVOR_PROFILE names. The default is
// miruvor/profile.yaml in the user's config directory. That default file may be missing.
func readProfile(warn func(string)) (p profile, err error) {
	path, err := input.Path(os.Getenv("MIRUVOR_PROFILE"), warn)
	if err != nil {
		return p, fmt.Errorf("MIRUVOR_PROFILE: %w", err)
	}
	optional := path == ""
	if optional {
		dir, err := os.UserConfigDir()
		if err != nil {
			return p, nil // no home directory, so no default profile
		}
		path = filepath.Join(dir, "miruvor", "profile.yaml")
	}
	entries, err := input.YAML(path)
	if optional && errors.Is(err, fs.ErrNotExist) {
		return p, nil
	}
	for _, e := range entries {
		err = errors.Join(err, p.set(e, func(warning string) { warn(e.Where() + ": " + warning) }))
	}
	for _, file := range []*string{&p.tls.CA, &p.tls.Cert, &p.tls.Key, &p.login.PasswordFile, &p.login.TokenFile} {
		*file = besideProfile(path, *file)
	}
	return p, err
}

// besideProfile resolves a relative path that appears in a profile. It looks in the profile's directory, so that a
// profile can be moved together with the files that it names. If the file is not there, the path is returned unchanged.
func besideProfile(profile, file string) string {
	profile, err := filepath.EvalSymlinks(profile)
	if err != nil || file == "" || filepath.IsAbs(file) {
		return file
	}
	beside := filepath.Join(filepath.Dir(profile), file)
	if _, err := os.Stat(beside); err != nil {
		return file
	}
	return beside
}

func (p *profile) set(e input.Entry, warn func(string)) (err error) {
	paths := map[string]*string{
		"tls_ca": &p.tls.CA, "tls_cert": &p.tls.Cert, "tls_key": &p.tls.Key,
		"password_file": &p.login.PasswordFile, "token_file": &p.login.TokenFile,
	}
	// Accept dashes as well as underscores, because flags and the daemons' config keys are spelled with dashes.
	switch path := paths[strings.ReplaceAll(e.Key, "-", "_")]; {
	case path == nil && e.Key != "endpoints" && e.Key != "user":
		return fmt.Errorf("%s: unknown key %q: choose endpoints, tls_ca, tls_cert, tls_key, user, password_file or token_file", e.Where(), e.Key)
	case e.Empty():
	case e.Key == "endpoints":
		p.endpoints, err = endpointsOf(e)
	case e.Key == "user":
		p.login.User, err = e.Text()
	case *path != "":
		return fmt.Errorf("%s: %s is given in two spellings: keep one", e.Where(), e.Key)
	default:
		*path, err = pathOf(e, warn)
	}
	return err
}

func endpointsOf(e input.Entry) (endpoints []string, err error) {
	for _, item := range e.Items() {
		text, err := item.Text()
		if err != nil && !item.Empty() {
			return nil, err
		}
		endpoints = append(endpoints, strings.Split(text, ",")...)
	}
	return endpoints, nil
}

func pathOf(e input.Entry, warn func(string)) (string, error) {
	text, err := e.Text()
	if err != nil {
		return "", err
	}
	path, err := input.Path(text, warn)
	if err != nil {
		return "", fmt.Errorf("%s: %s: %w", e.Where(), e.Key, err)
	}
	return path, nil
}

// complete fills in the connection settings that neither a flag nor an environment variable has set. It takes them from
// p.
func (e *env) complete(p profile, warn func(string)) {
	if len(e.Endpoints) == 0 {
		e.Endpoints = p.endpoints
	}
	e.profileLogin = p.login
	switch {
	case !e.TLS.Enabled():
		e.TLS = p.tls
	case e.TLS.Cert != "":
		e.TLS.CA = cmp.Or(e.TLS.CA, p.tls.CA)
		// If the user gives a client certificate other than the saved one, and no login flags, log in with that
		// certificate. BesideCertificate drops the saved password or token, which would take precedence. Credentials
		// in environment variables still take precedence, and cause a warning.
		if e.TLS.Cert != p.tls.Cert && e.login == (login.Source{}) {
			e.profileLogin = login.BesideCertificate(p.login, warn)
		}
	}
}
