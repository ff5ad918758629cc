package client

import (
	"context"
	"crypto/tls"
	"errors"
	"regexp"
	"strings"

	"google.golang.org/grpc/credentials"

	"github.com/miruvor/miruvor/internal/security/tlsconfig"
)

// TLSFiles returns a value for Options.Credentials that reads the given PEM files for each new connection, so renewed
// files need no restart. If the argument ca is empty, the system's authorities are trusted. If the arguments cert and
// key are empty, no client certificate is sent.
func TLSFiles(ca, cert, key string) (credentials.TransportCredentials, error) {
	files := tlsconfig.Files{CA: ca, Cert: cert, Key: key}
	if !files.Enabled() {
		return credentials.NewTLS(nil), nil
	}
	creds, err := files.Client()
	if err != nil {
		return nil, filesError{err}
	}
	return creds, nil
}

// filesError rewords an error that mentions command-line flags, so that it names the arguments of TLSFiles instead.
type filesError struct{ cause error }

func (e filesError) Error() string {
	return "client: TLSFiles: " + strings.ReplaceAll(e.cause.Error(), "--tls-", "")
}

func (e filesError) Unwrap() error { return e.cause }

// tlsRefusal matches the errors of a handshake that would fail again.
var tlsRefusal = regexp.MustCompile(`x509: |tls: [a-z ]*certificate|does not look like a TLS handshake`)

// speaksTLS reports whether the server at the address answers a TLS handshake. That distinguishes a server that
// requires TLS from a proxy whose server is still starting. Both close a plain connection without an answer.
func speaksTLS(ctx context.Context, addr string) bool {
	conn, err := new(tls.Dialer).DialContext(ctx, "tcp", addr)
	if err != nil {
		return errors.As(err, new(*tls.CertificateVerificationError))
	}
	conn.Close()
	return true
}
