package cluster

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"
)

// SSH holds the settings for running the daemons on remote machines.
type SSH struct {
	// Hosts lists the machines as [user@]host. Each machine runs one store, and the first machine also runs the
	// placement driver.
	Hosts []string
	// RouterHosts lists the machines over which the routers are distributed round-robin. By default, the routers run
	// on the stores' machines.
	RouterHosts []string
	Config      string // a file for ssh -F; optional
	BinDir      string // the daemons' directory on the remote machines; empty means the PATH
	// Dir is a directory on the remote machines. The daemons keep their data in a temporary subdirectory of it.
	Dir      string
	PortBase int // the first port that the daemons listen on
	// Insecure allows the daemons to listen on public IP addresses. That is refused by default, because they run
	// without TLS and without authentication.
	Insecure bool
}

// hostName matches a safe [user@]host. It excludes names that ssh would take for an option, and characters that are
// special to the shell that runs a ProxyCommand.
var hostName = regexp.MustCompile(`^(\w[\w.-]*@)?[\w:][\w.:-]*$`)

// Validate checks the settings for a cluster with the given number of stores. In particular, each store needs its own
// machine, and the host names must be well-formed.
func (s SSH) Validate(stores int) error {
	for _, name := range slices.Concat(s.Hosts, s.RouterHosts) {
		if !hostName.MatchString(name) {
			return fmt.Errorf("%q is not a host: write host or user@host, and give ports and other options in --ssh-config", name)
		}
	}
	const maxPortBase = 65000
	switch {
	case len(slices.Compact(slices.Sorted(slices.Values(s.Hosts)))) < len(s.Hosts):
		return errors.New("--hosts names a machine twice: each store needs its own")
	case len(s.Hosts) < stores:
		return fmt.Errorf("%d stores need as many machines, and --hosts names %d: add some, or lower --stores", stores, len(s.Hosts))
	case s.Dir == "":
		return errors.New("--remote-dir is empty: give a directory on a disk")
	case s.PortBase < 1024 || s.PortBase > maxPortBase:
		return fmt.Errorf("--port-base is %d: choose 1024 to %d", s.PortBase, maxPortBase)
	}
	return nil
}

func (s SSH) routerHost(router int) string {
	if len(s.RouterHosts) > 0 {
		return s.RouterHosts[router%len(s.RouterHosts)]
	}
	return s.Hosts[router%len(s.Hosts)]
}

// args returns the ssh arguments for running sh on the named machine. ssh will not ask the user any questions. The
// login key and the checking of host keys come from the user's ssh configuration.
func (s SSH) args(name string) []string {
	args := []string{"-T", "-o", "BatchMode=yes", "-o", "ConnectTimeout=20", "-o", "ServerAliveInterval=10"}
	if s.Config != "" {
		args = append(args, "-F", s.Config)
	}
	return append(args, "--", name, "sh")
}

// prepare sets up a remote machine, and returns its description for the report. The daemons will listen on the
// address at which ssh has reached the machine.
func (s SSH) prepare(ctx context.Context, h *host) (description string, _ error) {
	if err := h.prepare(ctx, s.BinDir, s.Dir); err != nil {
		return "", err
	}
	text, err := h.do(`set -- $SSH_CONNECTION; echo "$3"`)
	if err != nil {
		return "", err
	}
	ip, err := netip.ParseAddr(text)
	if err != nil {
		return "", fmt.Errorf("%s: $SSH_CONNECTION lacks the machine's address: %w", h.name, err)
	}
	if !ip.IsPrivate() && !ip.IsLoopback() && !s.Insecure {
		return "", fmt.Errorf("%s: the daemons would listen on %v without TLS and users: name the machine by a private address, or add --insecure", h.name, ip)
	}
	h.ip = ip.String()
	text, err = h.do(`printf 'cores: '; nproc; "$bin"miruvor-kvnode --version`)
	if err != nil {
		return "", fmt.Errorf("%w: install Miruvor there, or give --remote-bin-dir", err)
	}
	return fmt.Sprintf("%s (%s)", h.name, strings.ReplaceAll(text, "\n", "; ")), nil
}

// checkUnused fails if a server already listens at an address of a remote machine, whose ports are fixed. miruload
// would take that server for its own daemon, and then add its stores or its keys to another cluster.
func (s *starter) checkUnused(ctx context.Context, addrs ...string) error {
	if !s.Remote() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()
	for _, addr := range addrs {
		if listening(ctx, addr) == nil {
			return fmt.Errorf("a server already listens at %s: choose another --port-base", addr)
		}
	}
	return nil
}
