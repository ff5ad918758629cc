package tlsconfig_test

import (
	"crypto/tls"
	"io"
	"net"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/tlstest"
)

func TestAPortOfGRPCAcceptsEachOfferOfProtocols(t *testing.T) {
	files := tlstest.NewAuthority(t).Node(t)
	server, err := files.Server()
	if err != nil {
		t.Fatal(err)
	}
	for _, offer := range [][]string{nil, {"h2"}, {"http/1.1"}, {"h2", "http/1.1"}, {"http/1.1", "h2"}} {
		config, err := files.ClientConfig()
		if err != nil {
			t.Fatal(err)
		}
		config.NextProtos, config.ServerName = offer, "127.0.0.1"
		near, far := net.Pipe()
		go func() { _, _ = io.Copy(io.Discard, tls.Client(near, config)) }()
		if _, _, err := server.ServerHandshake(far); err != nil {
			t.Errorf("with the offer %q: %v", offer, err)
		}
		far.Close()
	}
}
