package resp_test

import (
	"context"
	"net"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/miruvor/miruvor/router/internal/redis/resp"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// serve starts a server for the test and returns its address.
func serve(t testing.TB, store resp.Store, change func(*resp.Config)) (*resp.Server, string) {
	t.Helper()
	return serveOver(t, store, change, func(l net.Listener) net.Listener { return l })
}

// serveOver is serve with connections of another kind.
func serveOver(t testing.TB, store resp.Store, change func(*resp.Config), kind func(net.Listener) net.Listener) (*resp.Server, string) {
	t.Helper()
	c := resp.Config{Store: store, AllowFlush: true, Version: "test"}
	if change != nil {
		change(&c)
	}
	s, err := resp.New(c)
	if err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l = kind(l)
	ended := make(chan error, 1)
	go func() { ended <- s.Serve(context.Background(), l) }()
	t.Cleanup(func() {
		_ = l.Close()
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		s.Stop(ctx)
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	return s, l.Addr().String()
}
