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
	if metrics == nil || metrics.Changed && metrics.Value.String() != "" {
		return false
	}
	host, _, _ := net.SplitHostPort(cmp.Or(flags.Lookup("addr").Value.String(), "127.0.0.1:0"))
	if metrics.DefValue == "" {
		// This daemon is the placement driver, the only one without a default for --metrics-addr. It computes the
		// address itself, so leave the flag alone.
		//
		// Return true to serve metrics on 127.0.0.1 as well. But if the host is a loopback address such as 127.0.0.2,
		// return false: another placement driver may be using 127.0.0.1.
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
