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

// TLSFiles returns a value for Options.Credentials, given the paths of PEM files. The files are read again for each
// new connection, so renewed certificates need no restart. If "ca" is empty, the system's certificate authorities are
// trusted. If "cert" and "key" are empty, no client certificate is sent.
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

// tlsRefusal matches the TLS handshake errors that a retry cannot fix, such as a bad certificate.
var tlsRefusal = regexp.MustCompile(`x509: |tls: [a-z ]*certificate|does not look like a TLS handshake`)

// speaksTLS reports whether the server at the address answers a TLS handshake. The client uses it to find out why an
// unencrypted connection was closed without an answer. If the server speaks TLS, retrying is useless. If not, the
// server may be a proxy whose router is still starting.
func speaksTLS(ctx context.Context, addr string) bool {
	conn, err := new(tls.Dialer).DialContext(ctx, "tcp", addr)
	if err != nil {
		return errors.As(err, new(*tls.CertificateVerificationError))
	}
	conn.Close()
	return true
}
