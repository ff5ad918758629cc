package client

import (
	"google.golang.org/grpc/credentials"

	"github.com/miruvor/miruvor/internal/tlsconfig"
)

// TLSFiles returns Options.Credentials that read PEM files for each new connection, so renewed
// files need no restart. An empty ca means the system's authorities; an empty cert and key mean no
// client certificate.
func TLSFiles(ca, cert, key string) (credentials.TransportCredentials, error) {
	files := tlsconfig.Files{CA: ca, Cert: cert, Key: key}
	if !files.Enabled() {
		return credentials.NewTLS(nil), nil
	}
	return files.Client()
}
