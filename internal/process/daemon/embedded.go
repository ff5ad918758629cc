package daemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/spf13/pflag"

	"github.com/miruvor/miruvor/internal/net/address"
	"github.com/miruvor/miruvor/internal/process/memory"
)

// Embedded is a second daemon that can run in the process of another daemon, such as a router inside a store. The
// outer daemon is called the host.
//
// The embedded daemon reads its configuration file and environment variables as it would in a process of its own. It
// has its own ports, certificate, metrics and readiness. Settings that exist only once per process come from the
// host: see processFlags and shareMemory. The embedded daemon can rely on the host being up, because the host starts
// first and stops last.
type Embedded struct {
	Daemon

	// ConfigFlag is the name of the flag that enables the embedded daemon, such as "router-config". The flag belongs
	// to the process's main daemon. Its value is the path of the embedded daemon's configuration file, or empty to
	// run the main daemon alone.
	ConfigFlag string
}

// ErrHostEnded is the cancellation cause that an embedded daemon gets when the main daemon of its process has failed.
var ErrHostEnded = errors.New("the other daemon of this process has ended")

var (
	// inheritedFlags are the flags whose values an embedded daemon takes by default from the main daemon of its
	// process.
	inheritedFlags = []string{"pd", "insecure", "log-level", "log-format"}
	// processFlags are the flags that apply to a whole process. If two daemons share a process, only the main
	// daemon's values take effect.
	processFlags = []string{"cores", "timer-slack", "pid-file"}
)

// loadEmbedded sets up a second daemon in this process. It does so only if the main daemon's flags name a configuration
// file for the second daemon.
func (o *instance) loadEmbedded() error {
	if o.daemon.Embedded == nil {
		return nil
	}
	file := o.value(o.daemon.Embedded.ConfigFlag)
	if file == "" {
		return nil
	}
	if _, err := os.Stat(file); err != nil {
		err = fmt.Errorf("--%s %s: %w", o.daemon.Embedded.ConfigFlag, file, errors.Unwrap(err))
		if o.printConfig {
			o.warnAbsent(err)
			return nil
		}
		return o.config.Locate(err)
	}
	e := newInstance(o.daemon.Embedded.Daemon, pflag.NewFlagSet("", pflag.ContinueOnError))
	o.embedded, e.host = e, o
	e.config.Embed(file, o.config, inheritedFlags)
	if err := e.load(); err != nil {
		return e.attribute(err)
	}
	e.common.Log = e.common.Log.With("daemon", e.daemon.section())
	for _, name := range processFlags {
		if e.flags.Changed(name) && e.value(name) != o.value(name) {
			e.config.Warn(name, fmt.Sprintf("it has no effect, because --%s of %s applies to the whole process", name, o.daemon.Name))
		}
	}
	e.pidFile = ""
	return e.attribute(e.config.Locate(errors.Join(e.checkHostPorts(), e.checkHostTLS())))
}

// attribute adds the daemon's name to an error, if the daemon runs inside another daemon's process. The two daemons
// have flags with the same names, so the user must be told which daemon is meant.
func (o *instance) attribute(err error) error {
	if err == nil || o.host == nil {
		return err
	}
	return fmt.Errorf("the %s of --%s: %w", o.daemon.section(), o.host.daemon.Embedded.ConfigFlag, err)
}

func (o *instance) checkHostPorts() error {
	for _, name := range slices.Concat(o.daemon.Addresses.Listen, o.daemon.Addresses.Optional) {
		for _, other := range o.host.daemon.Addresses.Listen {
			if address.Collide(o.value(name), o.host.value(other)) {
				return fmt.Errorf("--%s %s has the same port as --%s of %s: give each its own", name, o.value(name), other, o.host.daemon.Name)
			}
		}
	}
	return nil
}

// checkHostTLS fails if the process's main daemon uses TLS but the daemon embedded in it has no certificate. The
// certificates on the command line apply only to the main daemon.
func (o *instance) checkHostTLS() error {
	if o.host.common.TLS.Enabled() && !o.common.TLS.Enabled() {
		return fmt.Errorf("it has no certificate, but %s uses TLS: set tls-cert, tls-key and tls-ca in %s", o.host.daemon.Name, o.value("config"))
	}
	return nil
}

// shareMemory divides the process's --memory between the main daemon and the daemon embedded in it. Each daemon
// reports only its own part to the placement driver, so that a machine's memory is not counted twice.
func (o *instance) shareMemory() error {
	e := o.embedded
	both := Memory{Min: o.daemon.Memory.Min + e.daemon.Memory.Min}
	if err := both.check(o.memory.Size); err != nil {
		return o.config.Locate(fmt.Errorf("%w, because the %s shares it", err, e.daemon.section()))
	}
	part, err := e.partOfMemory(both.Min)
	if err != nil {
		return e.attribute(e.config.Locate(err))
	}
	both.Divide = func(total memory.Size) memory.Plan {
		plan := o.daemon.Memory.Divide(total - part)
		e.common.HostHeap = plan.Go
		return plan.Plus(e.daemon.section(), part, e.daemon.Memory.Divide(part))
	}
	others := slices.DeleteFunc(slices.Clone(o.config.OtherDaemons()), func(name string) bool { return name == e.daemon.Name })
	total := both.apply(o.memory, others, o.common.Log)
	o.share, e.share = memory.ShareOf(total-part), memory.ShareOf(part)
	return nil
}

// partOfMemory returns an embedded daemon's part of the process's memory. The process is assumed to have at least
// minTotal.
func (o *instance) partOfMemory(minTotal memory.Size) (memory.Size, error) {
	available, _ := memory.Available()
	total := max(cmp.Or(o.host.memory.Of(available), available), minTotal)
	part := o.memory.Of(available)
	// This daemon runs inside the process of the host. If the two have the same --memory, use the default instead. The
	// value probably comes from the top level of a shared configuration file, and is meant for the whole process.
	if part != 0 && o.memory == o.host.memory {
		o.config.Warn("memory", "it is the memory of the whole process, which both daemons share")
		part = 0
	}
	part = max(cmp.Or(part, total/embeddedMemoryDivisor/memory.MiB*memory.MiB), o.daemon.Memory.Min)
	if host := o.host.daemon; total-part < host.Memory.Min {
		return 0, fmt.Errorf("--memory takes %v of the %v of the whole process, and leaves %s less than %v: remove it, or give %[3]s the sum of both",
			part, total, host.Name, host.Memory.Min)
	}
	return part, nil
}

// serveBoth runs the host and the daemon embedded in it, until ctx ends or either daemon stops. At shutdown, the
// embedded daemon finishes its requests before the host is told to stop.
func (o *instance) serveBoth(ctx context.Context) error {
	hostCtx, stopHost := context.WithCancel(context.WithoutCancel(ctx))
	ctx, stopEmbedded := context.WithCancelCause(ctx)
	hostErr := make(chan error, 1)
	go func() {
		defer stopEmbedded(ErrHostEnded)
		hostErr <- o.serve(hostCtx)
	}()
	err := o.embedded.attribute(o.embedded.serve(ctx))
	stopHost()
	return errors.Join(<-hostErr, err)
}
