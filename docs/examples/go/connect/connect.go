// Package connect opens the client that the example programs use.
package connect

import (
	"cmp"
	"context"
	"log/slog"
	"os"

	"github.com/miruvor/miruvor/router/client"
)

// Open connects to $MIRUVOR_NAMESPACE at the routers in $MIRUVOR_ENDPOINTS, with a password or a token.
// Without $MIRUVOR_USER and $MIRUVOR_TLS_CA it uses no TLS. The defaults suit the playground.
func Open(ctx context.Context) (*client.Client, error) {
	options := client.Options{
		Namespace: cmp.Or(os.Getenv("MIRUVOR_NAMESPACE"), "demo"),
		User:      os.Getenv("MIRUVOR_USER"),
		Password:  os.Getenv("MIRUVOR_PASSWORD"),
		Token:     os.Getenv("MIRUVOR_TOKEN"),
		Log:       slog.Default(),
	}
	if ca := os.Getenv("MIRUVOR_TLS_CA"); ca != "" || options.User != "" {
		tls, err := client.TLSFiles(ca, "", "")
		if err != nil {
			return nil, err
		}
		options.Credentials = tls
	}
	return client.Open(ctx, cmp.Or(os.Getenv("MIRUVOR_ENDPOINTS"), "localhost:7400"), options)
}
