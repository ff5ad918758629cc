package access

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/miruvor/miruvor/internal/disk/durable"
)

// tokenForm matches the results of NewToken.
var tokenForm = regexp.MustCompile("^" + tokenPrefix + "[A-Z2-7]{26,64}$")

// IsToken reports whether a secret has the form of a token.
func IsToken(secret string) bool { return tokenForm.MatchString(secret) }

// ReadSecretFile reads a password or token from a file.
func ReadSecretFile(path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	return ReadSecret(f, path)
}

// ReadSecret reads a password or token from r, which must hold a single line. It strips a byte order mark and line
// ends. It also strips spaces around a token, whereas a password keeps all its spaces and quotes. Errors name the
// source, but never quote its content.
func ReadSecret(r io.Reader, source string) (string, error) {
	text, err := io.ReadAll(io.LimitReader(r, 2*MaxPasswordBytes))
	if err != nil {
		return "", err
	}
	secret := strings.Trim(strings.TrimPrefix(string(text), "\ufeff"), "\r\n")
	switch {
	case IsToken(strings.TrimSpace(secret)):
		return strings.TrimSpace(secret), nil
	case strings.TrimSpace(secret) == "":
		return "", fmt.Errorf("%s is empty: it must hold a password or token", source)
	case len(secret) > MaxPasswordBytes:
		return "", fmt.Errorf("%s has more than %d bytes: it must hold only a password or token", source, MaxPasswordBytes)
	case !utf8.ValidString(secret) || strings.Contains(secret, "\x00"):
		return "", fmt.Errorf("%s is UTF-16, binary or in a legacy encoding: save it as UTF-8", source)
	case strings.ContainsFunc(secret, unicode.IsControl):
		return "", fmt.Errorf("%s has several lines or control characters: it must hold only a password or token", source)
	}
	return secret, nil
}

// CreateSecretFile durably creates a file of mode 0600. The file appears whole or not at all,
// and an existing one is not replaced.
func CreateSecretFile(path, secret string) error {
	dir := filepath.Dir(path)
	if err := durable.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	f, err := os.CreateTemp(dir, ".secret-*")
	if err != nil {
		return fmt.Errorf("create %s: %w", path, errors.Unwrap(err))
	}
	defer os.Remove(f.Name())
	_, err = fmt.Fprintln(f, secret)
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	if err := os.Link(f.Name(), path); err != nil {
		return fmt.Errorf("create %s: %w", path, errors.Unwrap(err))
	}
	return durable.SyncDir(dir)
}
