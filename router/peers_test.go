package router

import (
	"net"
	"testing"
)

func TestThePeerAddressHasNoWildcardHost(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	for advertised, want := range map[string]string{"": l.Addr().String(), "[::]:7": "127.0.0.1:7", "0.0.0.0:7": "127.0.0.1:7", "router:7": "router:7"} {
		c := Config{Advertise: advertised, PD: []string{l.Addr().String()}}
		if got := c.peerAddr(t.Context(), l.Addr().String()); got != want {
			t.Errorf("%q: got %s, want %s", advertised, got, want)
		}
	}
}
