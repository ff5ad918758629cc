package kvnode

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/miruvor/miruvor/internal/ident"
)

// enableRelay lets routers reach other stores through this store.
func (n *Node) enableRelay() {
	n.hops.Locate, n.hops.Dial = n.connectedPeer, n.config.Dial
	n.config.Metrics.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "miruvor_store_relayed_connections",
		Help: "Connections that this store relays from routers to stores that they cannot reach.",
	}, func() float64 { return float64(n.hops.Relayed()) }))
}

// connectedPeer returns a peer's address, for a router that wants to reach the peer through this store. It returns ""
// if this store is not connected to the peer. The router is then refused at once, and can ask another store.
func (n *Node) connectedPeer(id ident.StoreID) string {
	for _, peer := range n.transport.Peers() {
		if peer.Store == id && peer.Connected {
			return peer.Address
		}
	}
	return ""
}
