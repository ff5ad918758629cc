package resp

import (
	"crypto/tls"
	"testing"

	"github.com/miruvor/miruvor/internal/net/listen"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
)

func TestAHangUpIsSeenBehindUnreadInput(t *testing.T) {
	l, err := listen.TCP("127.0.0.1:0", "redis-addr")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	client := redistest.Dial(t, l.Addr().String())
	nc, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	plain, secure := &conn{net: nc}, &conn{net: tls.Server(nc, nil)}
	client.Send("ping\r\n")
	if plain.hungUp() || secure.hungUp() {
		t.Error("an open connection counts as closed")
	}
	client.Close()
	waittest.Until(t, "the hang-up is seen", func() bool { return plain.hungUp() && secure.hungUp() })
}
