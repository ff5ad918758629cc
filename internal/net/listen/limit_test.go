package listen_test

import (
	"io"
	"net"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/net/listen"
)

func TestConnectionOverTheLimitIsMarkedSurplus(t *testing.T) {
	l, err := listen.TCP("127.0.0.1:0", "addr")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	limited := listen.Limit(l, &listen.Shares{Max: 2})
	accept := func() net.Conn {
		t.Helper()
		client, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { client.Close() })
		server, err := limited.Accept()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { server.Close() })
		return server
	}
	first := accept()
	remote, text := first.RemoteAddr(), ""
	if n := testing.AllocsPerRun(100, func() { text = remote.String() }); n > 0 || !strings.HasPrefix(text, "127.0.0.1:") {
		t.Errorf("the client's address is %q, and takes %v allocations", text, n)
	}
	if accept(); listen.Surplus(first.RemoteAddr()) {
		t.Error("there is room for two")
	}
	third := accept()
	if !listen.Surplus(third.RemoteAddr()) || limited.Open() != 3 || limited.Rejected() != 1 {
		t.Errorf("the third of two: %v, %d open, %d turned away", third.RemoteAddr(), limited.Open(), limited.Rejected())
	}
	// Surplus connections do not block a freed slot.
	first.Close()
	first.Close() // counts once
	if listen.Surplus(accept().RemoteAddr()) || limited.Open() != 3 {
		t.Errorf("a place that was left is not taken: %d open", limited.Open())
	}
	if !listen.Surplus(accept().RemoteAddr()) {
		t.Error("a place was taken twice")
	}
}

// Only a few surplus connections get an error; the others are closed at once.
func TestSurplusConnectionsAreBounded(t *testing.T) {
	l, err := listen.TCP("127.0.0.1:0", "addr")
	if err != nil {
		t.Fatal(err)
	}
	limited := listen.Limit(l, &listen.Shares{Max: 1})
	var clients, served []net.Conn
	accepted := make(chan net.Conn, 1000)
	go func() {
		defer close(accepted)
		for {
			c, err := limited.Accept()
			if err != nil {
				return
			}
			accepted <- c
		}
	}()
	for range 200 {
		c, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		clients = append(clients, c)
	}
	if _, err := io.ReadAll(clients[199]); err != nil {
		t.Logf("the last one was closed with %v", err) // or without a word: both will do
	}
	l.Close()
	for c := range accepted {
		served = append(served, c)
	}
	if len(served) != 65 || limited.Rejected() != 199 {
		t.Errorf("%d of 200 were taken, %d turned away", len(served), limited.Rejected())
	}
	for _, c := range append(clients, served...) {
		c.Close()
	}
}
