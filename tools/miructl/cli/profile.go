package cli

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"go.yaml.in/yaml/v3"

	"github.com/miruvor/miruvor/internal/tlsconfig"
	"github.com/miruvor/miruvor/tools/internal/login"
)

// profile holds the user's default connection settings.
type profile struct {
	Endpoints []string `yaml:"endpoints"`
	TLSCA     string   `yaml:"tls_ca"`
	TLSCert   string   `yaml:"tls_cert"`
	TLSKey    string   `yaml:"tls_key"`

	Login login.Source `yaml:",inline"`
}

// readProfile reads the file in MIRUVOR_PROFILE, or else the optional default file.
func readProfile() (profile, error) {
	path, named := os.LookupEnv("MIRUVOR_PROFILE")
	if !named {
		dir, err := os.UserConfigDir()
		if err != nil {
			return profile{}, nil // no home directory, so no default profile
		}
		path = filepath.Join(dir, "miruvor", "profile.yaml")
	}
	text, err := os.ReadFile(path)
	switch {
	case errors.Is(err, fs.ErrNotExist) && !named:
		return profile{}, nil
	case err != nil:
		return profile{}, fmt.Errorf("read the profile: %w", err)
	}
	return parseProfile(path, text)
}

func parseProfile(path string, text []byte) (p profile, err error) {
	decoder := yaml.NewDecoder(bytes.NewReader(text))
	decoder.KnownFields(true)
	if err := decoder.Decode(&p); err != nil && !errors.Is(err, io.EOF) { // an empty one says nothing
		return profile{}, fmt.Errorf("the profile %s: %w; it may have endpoints, tls_ca, tls_cert, tls_key, user, password_file and token_file", path, err)
	}
	return p, nil
}

// completeFromProfile fills in the endpoints and TLS files that flags and the environment left
// unset.
func (e *env) completeFromProfile() error {
	p, err := readProfile()
	if err != nil {
		return err
	}
	e.profileLogin = p.Login
	if len(e.endpoints) == 0 {
		e.endpoints = p.Endpoints
	}
	if e.tls == (tlsconfig.Files{}) {
		e.tls = tlsconfig.Files{CA: p.TLSCA, Cert: p.TLSCert, Key: p.TLSKey}
	}
	return nil
}
