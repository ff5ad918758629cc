// Package listen opens TCP listeners. If a port is taken, the error names the port, the process that holds it
// (holder.go), and the flag to change.
//
// The package also limits the number of connections (limit.go). For local trial clusters and tests, it finds free
// ports (ports.go).
package listen

import (
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"syscall"
)

// TCP listens on an address. The second argument names the flag that the address came from, and appears in errors.
func TCP(addr, flag string) (net.Listener, error) {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, explain(addr, flag, err)
	}
	return l, nil
}

// Func opens a listener. It lets a simulated network take the place of TCP. A nil Func means real TCP.
type Func func(addr string) (net.Listener, error)

// On listens on an address. The second argument names the flag that the address came from, and appears in errors.
func (f Func) On(addr, flag string) (net.Listener, error) {
	if f == nil {
		return TCP(addr, flag)
	}
	return f(addr)
}

// Check tests whether addr can be listened on now. It returns the same errors as the function TCP.
func Check(addr, flag string) error {
	l, err := TCP(addr, flag)
	if err != nil {
		return err
	}
	return l.Close()
}

// CheckAdvertised checks the advertised address, or the listening address if none is advertised. It refuses a
// wildcard such as 0.0.0.0, because a peer that dialled the wildcard would connect to its own machine.
func CheckAdvertised(addr, advertised string) error {
	own := advertised == ""
	if own {
		advertised = addr
	}
	host, _, err := net.SplitHostPort(advertised)
	switch {
	case err != nil && own:
		// Let a malformed listening address pass. The later attempt to listen on it fails with an error that names
		// the right flag.
		return nil
	case err != nil:
		return fmt.Errorf("cannot advertise %s: set --advertise-addr to the host:port at which peers reach this process: %w", advertised, err)
	}
	if ip := net.ParseIP(host); host == "" || (ip != nil && ip.IsUnspecified()) {
		return fmt.Errorf("cannot advertise the wildcard address %s: set --advertise-addr to the host:port at which peers reach this process", advertised)
	}
	return nil
}

func explain(addr, flag string, err error) error {
	flag = strings.TrimLeft(flag, "-")
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		holder, ok := holderOf(addr)
		if !ok {
			return fmt.Errorf("port %s is taken by another process: stop that one, or choose another address with --%s: %w",
				addr, flag, err)
		}
		if holder.pid == os.Getpid() {
			return fmt.Errorf("port %s is taken by another address flag of this process, or its default: choose another address with --%s: %w",
				addr, flag, err)
		}
		return fmt.Errorf("port %s is taken by %s (pid %d): stop it (kill %d), or choose another address with --%s: %w",
			addr, holder.name, holder.pid, holder.pid, flag, err)
	case errors.Is(err, syscall.EACCES):
		return fmt.Errorf("this user may not listen on %s: choose a port above 1023 with --%s: %w", addr, flag, err)
	case errors.Is(err, syscall.EADDRNOTAVAIL):
		return fmt.Errorf("%s is not an address of this machine: choose another with --%s: %w", addr, flag, err)
	default:
		return fmt.Errorf("listen on %s (--%s, a host:port such as 127.0.0.1:7400): %w", addr, flag, err)
	}
}
