// Package listen opens TCP listeners whose errors tell a person what to do.
//
// A port is the first thing that goes wrong on somebody's laptop, so the error
// names the port, the process that holds it if this user may see it, and the
// flag that chooses another. Playgrounds and tests find free ports here.
package listen

import (
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"syscall"
)

// TCP listens on addr. flag names the flag that addr came from, for the error.
func TCP(addr, flag string) (net.Listener, error) {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, explain(addr, flag, err)
	}
	return l, nil
}

// Check reports, as TCP would, whether addr can be listened on now.
func Check(addr, flag string) error {
	l, err := TCP(addr, flag)
	if err != nil {
		return err
	}
	return l.Close()
}

// Told checks the address at which others are told to call: told, or addr if that
// is empty. One that stands for every address of a machine would lead each of
// them to itself.
func Told(addr, told string) error {
	own := told == ""
	if own {
		told = addr
	}
	host, _, err := net.SplitHostPort(told)
	switch {
	case err != nil && own:
		return nil // listening will name the flag
	case err != nil:
		return fmt.Errorf("others are told to call %s: say with --advertise-addr, as host:port, where they reach this process: %w", told, err)
	}
	if ip := net.ParseIP(host); host == "" || ip != nil && ip.IsUnspecified() {
		return fmt.Errorf("others are told to call %s, which leads each machine to itself: say with --advertise-addr where they reach this one", told)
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
