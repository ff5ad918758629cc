package etcd

import (
	"net"
	"net/netip"
	"testing"

	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
)

func TestARouterThatAdvertisesLoopbackNeverSendsARemoteClientToItself(t *testing.T) {
	s := &Server{self: memberAt("127.0.0.1:7407")}
	from := &peer.Peer{LocalAddr: net.TCPAddrFromAddrPort(netip.MustParseAddrPort("192.0.2.1:7407"))}
	for named, want := range map[string]string{
		"kv.test:2379": "kv.test:2379", "[fd00::1]:7407": "[fd00::1]:7407",
		"kv.test": "192.0.2.1:7407", "#initially=[kv.test:2379]": "192.0.2.1:7407", "ann@kv.test:1": "192.0.2.1:7407", "": "192.0.2.1:7407",
	} {
		ctx := metadata.NewIncomingContext(peer.NewContext(t.Context(), from), metadata.Pairs(authorityKey, named))
		if got := s.members(ctx); len(got) != 1 || got[0] != (member{s.self.id, want}) {
			t.Errorf("a client of %q gets %v, want %s", named, got, want)
		}
	}
}
