package daemon

import (
	"cmp"
	"net"
	"slices"

	"github.com/spf13/pflag"

	"github.com/miruvor/miruvor/internal/net/address"
)

// placeMetrics applies the default of --metrics-addr, which is to listen both on the host of --addr and on 127.0.0.1.
// It sets the flag to that host, and reports whether to listen on 127.0.0.1 too.
func (a Addresses) placeMetrics(flags *pflag.FlagSet) (alsoLoopback bool) {
	metrics := flags.Lookup("metrics-addr")
	if metrics == nil || metrics.Changed && metrics.Value.String() != "" {
		return false
	}
	host, _, _ := net.SplitHostPort(cmp.Or(flags.Lookup("addr").Value.String(), "127.0.0.1:0"))
	if metrics.DefValue == "" {
		// A placement driver derives its metrics host and port itself. If it listens on another loopback address, such
		// as 127.0.0.2, it must leave 127.0.0.1 to the driver that runs there.
		return !net.ParseIP(host).IsLoopback()
	}
	_, port, _ := net.SplitHostPort(metrics.DefValue)
	addr := net.JoinHostPort(host, port)
	for _, name := range slices.Concat(a.Listen, a.Optional) {
		if name != metrics.Name && address.Collide(addr, flags.Lookup(name).Value.String()) {
			return false
		}
	}
	_ = metrics.Value.Set(addr) // a string flag accepts any value
	return true
}
