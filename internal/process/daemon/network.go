package daemon

import (
	"fmt"
	"log/slog"
	"maps"
	"net"
	"os"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/miruvor/miruvor/internal/net/address"
)

// Addresses says which of a daemon's flags hold network addresses.
type Addresses struct {
	// Listen and Optional hold the names of the flags that give addresses to listen on. The flags in Optional also
	// accept "off".
	Listen, Optional []string
	// Internal names the flags of Listen whose ports serve the cluster's processes, which only a certificate identifies.
	Internal []string
	// Dial covers the flags that hold an address to connect to, including addresses that this daemon advertises to
	// others. It maps each flag's name to a function that checks the address's syntax.
	Dial map[string]address.Form
}

func (a Addresses) check(flags *pflag.FlagSet, log *slog.Logger) error {
	for _, name := range slices.Sorted(maps.Keys(a.Dial)) {
		if err := checkFlag(flags.Lookup(name), a.Dial[name], log); err != nil {
			return err
		}
	}
	var earlier []*pflag.Flag
	for _, name := range slices.Concat(a.Listen, a.Optional) {
		flag := flags.Lookup(name)
		addr := flag.Value.String()
		if addr == "off" && slices.Contains(a.Optional, name) {
			continue
		}
		if err := checkFlag(flag, address.Listen, log); err != nil {
			return err
		}
		for _, other := range earlier {
			if address.Collide(addr, other.Value.String()) {
				cause := fmt.Errorf("--%s has the same port: give each flag its own", other.Name)
				return &address.Error{Source: "--" + name, Addr: addr, Cause: cause}
			}
		}
		earlier = append(earlier, flag)
	}
	return nil
}

// checkReach refuses an internal port that other machines could use without a certificate. It would give them all data,
// whatever users the cluster has.
func (a Addresses) checkReach(flags *pflag.FlagSet, c Common) error {
	if c.Insecure || c.TLS.CA != "" {
		return nil
	}
	for _, name := range a.Internal {
		addr := flags.Lookup(name).Value.String()
		host, _, err := net.SplitHostPort(addr)
		if err == nil && !net.ParseIP(host).IsLoopback() && !strings.EqualFold(host, "localhost") {
			return fmt.Errorf("--%s %s is not a loopback address, and everyone who reaches it could read and change all data: "+
				"set --tls-ca, --tls-cert and --tls-key (docs/operations/security.md), or --insecure if you trust the network", name, addr)
		}
	}
	return nil
}

// checkFlag checks the syntax of an address flag. If the flag holds a list, the unusable addresses are removed from
// the list.
func checkFlag(flag *pflag.Flag, form address.Form, log *slog.Logger) error {
	if list, ok := flag.Value.(pflag.SliceValue); ok {
		usable, err := address.Usable(form, "--"+flag.Name, list.GetSlice(), func(err error) {
			log.Warn("ignoring an address", "cause", err)
		})
		if err != nil {
			return err
		}
		return list.Replace(usable)
	}
	if flag.Value.String() == "" {
		return nil // the default applies
	}
	return form.Check("--"+flag.Name, flag.Value.String())
}

// bypassProxies makes all connections of the process ignore HTTP proxies, because a daemon talks only to its cluster.
// It uses an environment variable, which gRPC, the etcd client and the embedded etcd all obey. The embedded etcd
// offers no other way to turn proxies off.
func bypassProxies() error { return os.Setenv("NO_PROXY", "*") }
