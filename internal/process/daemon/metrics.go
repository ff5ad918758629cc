package daemon

import (
	"cmp"
	"net"
	"slices"

	"github.com/spf13/pflag"

	"github.com/miruvor/miruvor/internal/net/address"
)

// placeMetrics fills in --metrics-addr if the user has not set it. It takes the host from --addr, and adds the
// default metrics port. It returns true if metrics should be served on 127.0.0.1 as well.
func (a Addresses) placeMetrics(flags *pflag.FlagSet) (alsoLoopback bool) {
	metrics := flags.Lookup("metrics-addr")
	if metrics == nil || (metrics.Changed && metrics.Value.String() != "") {
		return false
	}
	host, _, _ := net.SplitHostPort(cmp.Or(flags.Lookup("addr").Value.String(), "127.0.0.1:0"))
	if metrics.DefValue == "" {
		// If the flag has no default, this daemon is the placement driver, which computes the address itself.
		//
		// It should serve metrics on 127.0.0.1 too, unless it already listens on a loopback address such as
		// 127.0.0.2. In that case, 127.0.0.1 may belong to another placement driver on the same machine.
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
