package transport_test

import (
	"testing"

	"google.golang.org/grpc/credentials"

	"github.com/miruvor/miruvor/internal/testutil/tlstest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/kvnode/transport"
)

// Stores that hold the cluster's certificate speak; one without it does not.
func TestStreamsOverTLS(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		protected := credentials.NewTLS(tlstest.Certificate(t))
		use := func(c *transport.Config) { c.Credentials = protected }
		one, open, two := start(t, 1, use), start(t, 3), newNode(t, 2)
		two.credentials = protected
		two.serve()

		one.knows(two)
		one.welcomed(t, two)
		one.Send(2, beats(1, 2, 1))
		two.host.messages(t, 1)

		open.knows(two)
		open.host.until(t, "a failed attempt", func() bool { return open.host.unreachable[2] > 0 })
		if _, ok := open.Handshaken(2); ok {
			t.Fatal("a store without a certificate was welcomed")
		}
	})
}
