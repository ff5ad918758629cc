package client_test

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/miruvor/miruvor/internal/testutil/tlstest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
)

func TestTemporaryErrorsAreThoseThatRedisClientsRetry(t *testing.T) {
	for _, row := range kvpb.Rows() {
		want := row.Redis == "TRYAGAIN" || row.Redis == "CLUSTERDOWN" || row.Redis == "LOADING"
		if got := errors.Is(&client.Error{Kind: row.Kind, Reason: row.Reason}, client.ErrTemporary); got != want {
			t.Errorf("%s is temporary: %t", row.Name(), got)
		}
	}
}

func TestCancellationAndCloseAreNotTemporary(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		c := open(t, client.Options{}, start(t, newData()))
		c.Close()
		cancelled, cancel := context.WithCancel(t.Context())
		cancel()
		for _, ctx := range []context.Context{cancelled, t.Context()} {
			if _, _, err := c.Get(ctx, []byte("k")); !errors.Is(err, client.ErrRefused) || errors.Is(err, client.ErrTemporary) {
				t.Error(err)
			}
		}
	})
}

// An Open that waits for its timeout does not end within the test.
func TestOpenFailsAtOnceWhereWaitingCannotHelp(t *testing.T) {
	config := tlstest.Certificate(t)
	plain, full := insecure.NewCredentials(), credentials.NewTLS(config)
	for want, sides := range map[string]struct {
		server, client credentials.TransportCredentials
	}{
		"this is not a router":                        {plain, plain},
		"require TLS? see Options.Credentials":        {full, plain},
		"leave Options.Credentials nil":               {plain, full},
		"client certificate: see Options.Credentials": {full, credentials.NewTLS(&tls.Config{RootCAs: config.RootCAs})},
		"authority in Options.Credentials":            {full, credentials.NewTLS(nil)},
	} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		server := grpc.NewServer(grpc.Creds(sides.server))
		healthpb.RegisterHealthServer(server, health.NewServer())
		go server.Serve(l)
		t.Cleanup(server.Stop)
		_, err = client.Open(t.Context(), l.Addr().String(), client.Options{Credentials: sides.client, Timeout: time.Hour})
		if said := fmt.Sprint(err); !strings.Contains(said, want) || strings.Contains(said, "--tls") {
			t.Errorf("%s; want %q", said, want)
		}
	}
}

func TestTLSFilesNamesNoFlags(t *testing.T) {
	if _, err := client.TLSFiles("missing.pem", "", ""); !errors.Is(err, fs.ErrNotExist) || strings.Contains(err.Error(), "--") {
		t.Error(err)
	}
}
