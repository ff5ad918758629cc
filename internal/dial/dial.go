// Package dial holds what all outgoing connections share: how long connecting may
// take, and hints for the errors of mismatched TLS settings.
package dial

import (
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
)

// Timeout bounds one attempt to connect, TLS included. It covers a slow link, and
// a server to which all clients reconnect at once. Calls that have another server
// to try must not wait this long; the attempt goes on without them.
const Timeout = 10 * time.Second

// Reconnect gives each attempt Timeout, with pauses that grow from first to most.
func Reconnect(first, most time.Duration) grpc.DialOption {
	return grpc.WithConnectParams(grpc.ConnectParams{
		Backoff:           backoff.Config{BaseDelay: first, Multiplier: 1.6, Jitter: 0.2, MaxDelay: most},
		MinConnectTimeout: Timeout,
	})
}

// NeedsTLS is the hint for a server that closes a new connection without an answer.
const NeedsTLS = " (does the server require TLS? see --tls-ca, --tls-cert and --tls-key)"

// Explain adds the likely cause to the message of a failed connection. gRPC
// passes these errors on as text only.
func Explain(message string) string {
	has := func(text string) bool { return strings.Contains(message, text) }
	switch {
	case has("--tls-"): // explained already
		return message
	case has("does not look like a TLS handshake"), has("handshake failed: EOF"):
		return message + " (does the server run without TLS? then leave out the --tls-* flags)"
	case has("tls: certificate required"):
		return message + " (the server requires a client certificate: see --tls-cert and --tls-key)"
	case has("tls: bad certificate"), has("tls: expired certificate"), has("tls: unknown certificate authority"):
		return message + " (the server refuses --tls-cert: see its authority, dates and role with miructl certs check)"
	case has("x509: certificate signed by unknown authority"):
		return message + " (name the server's certificate authority with --tls-ca)"
	case has("server preface") && (has("EOF") || has("connection reset")), has("write: broken pipe"):
		return message + NeedsTLS
	}
	return message
}
