// Package daemon holds what all servers share, from their flags to their exit.
//
//	to change                                    edit
//	a common flag, the pid file, signals         daemon.go; the flags of TLS: tls.go
//	the groups of flags in --help                help.go
//	checks of the configuration; of addresses    check.go; network.go
//	variables and the configuration file         internal/process/flagconfig
//	the default metrics address; what it serves  metrics.go; internal/process/telemetry/server.go
//	which values /flags and bug reports show     public_flags.go
//	the format of the log                        internal/process/telemetry/log.go
//	the memory limit; how it is divided          memory.go; internal/process/memory/plans.go
//	timer slack; its default                     reexec.go; config.go
//	a router in the process of a store           embedded.go
package daemon

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/miruvor/miruvor/internal/net/address"
	"github.com/miruvor/miruvor/internal/process/flagconfig"
	"github.com/miruvor/miruvor/internal/process/memory"
	"github.com/miruvor/miruvor/internal/process/sched"
	"github.com/miruvor/miruvor/internal/process/telemetry"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/internal/text/input"
	"github.com/miruvor/miruvor/internal/version"
)

// Daemon is one process that serves until it is told to stop.
type Daemon struct {
	Name  string // the name of the binary
	Short string // a one-line description of the daemon
	// Formats are the data formats that the daemon writes, for --version.
	Formats []version.Format
	// Linked names a library that the daemon is linked with, for --version.
	Linked string
	// Flags adds the daemon's own flags.
	Flags func(*pflag.FlagSet)
	// Essential names the flags that most operators set. --help lists them first, in this order, and all others as
	// tuning flags.
	Essential []string
	// Addresses names the flags that hold addresses. Their values are checked before Start is called.
	Addresses Addresses
	// Memory says how to divide the amount given by --memory among the parts of the daemon. The division happens
	// before Start is called.
	Memory Memory
	// Required names the string flags that the user must set. The function Check fails if one of them is missing.
	// With --print-config, a missing flag causes only a warning.
	Required []string
	// Check validates all settings that can be validated without opening a port or a directory. It runs after the
	// daemon's memory limits have been derived from --memory. Its errors must name flags in the form --flag, so that
	// this package can add the file and line where the flag was set.
	Check func(Common) error
	// Start opens ports and directories, before the pid file is written.
	Start func(Common) (Runner, error)
	// Embedded describes a second daemon that can run in this process. It may be nil.
	Embedded *Embedded
}

// Common holds the settings that all daemons receive.
type Common struct {
	Log *slog.Logger
	TLS tlsconfig.Files
	// Insecure lets the daemon serve other machines without authentication, and silences the warnings about that.
	Insecure bool
	// MetricsReach says which clients, local or remote, can read the daemon's metrics and profiles.
	MetricsReach telemetry.Reach
	// HostHeap is set if this daemon runs inside the process of another daemon, its host. The two share Go's memory
	// limit, and HostHeap is the host's part.
	HostHeap memory.Size
}

// Runner serves until its context ends.
type Runner interface{ Run(context.Context) error }

// Main runs the daemon and ends the process. The exit code is 0 if the daemon was told to stop, 2 for an address or
// configuration that can never work, and 1 otherwise. The first signal stops the daemon gracefully, and a second
// signal stops it at once.
func Main(d Daemon) {
	if err := Command(d).Execute(); err != nil {
		fmt.Fprintf(os.Stderr, "%s: %v\n", d.Name, err)
		if errors.As(err, new(*address.Error)) || errors.As(err, new(*flagconfig.Error)) {
			os.Exit(2)
		}
		os.Exit(1)
	}
}

type instance struct {
	daemon Daemon
	flags  *pflag.FlagSet
	runner Runner
	// These fields link two daemons that share a process.
	host, embedded *instance

	common              Common
	config              *flagconfig.Loader
	settings            flagconfig.Settings
	printConfig         bool
	tlsClientAuth       string
	pidFile             string
	memory              input.Memory
	share               memory.Share // the memory that this daemon may use, derived from --memory
	cores               uint
	logLevel, logFormat string
	timerSlack          time.Duration
}

// Command is the daemon's command line.
func Command(d Daemon) *cobra.Command {
	cmd := &cobra.Command{
		Use:           d.Name,
		Short:         d.Short,
		Args:          cobra.NoArgs,
		Version:       d.version(),
		SilenceUsage:  true,
		SilenceErrors: true,
	}
	cmd.SetVersionTemplate("{{.Version}}\n")
	o := newInstance(d, cmd.Flags())
	cmd.RunE = func(cmd *cobra.Command, _ []string) error { return o.run(cmd.Context(), cmd.OutOrStdout()) }
	groupHelp(cmd, d)
	cmd.SetFlagErrorFunc(func(_ *cobra.Command, err error) error { return o.config.Locate(err) })
	return cmd
}

func newInstance(d Daemon, flags *pflag.FlagSet) *instance {
	o := &instance{daemon: d, flags: flags}
	o.commonFlags(flags)
	o.config = flagconfig.New(d.section(), flags)
	d.Flags(flags)
	input.Flags(flags, o.config.Warn)
	return o
}

// section is the daemon's name in a configuration file.
func (d Daemon) section() string { return strings.TrimPrefix(d.Name, "miruvor-") }

func (d Daemon) version() string {
	text := version.String(d.Name, d.Formats...)
	if d.Linked != "" {
		text += "\n  " + d.Linked
	}
	return text
}

func (o *instance) commonFlags(f *pflag.FlagSet) {
	o.tlsFlags(f)
	f.BoolVar(&o.common.Insecure, "insecure", false,
		"trust the network: serve other machines without certificates or users, do not warn about that, and allow users without --tls-require-role")
	f.StringVar(&o.pidFile, "pid-file", "", "write the process id to this `file`, and remove it at the end")
	f.UintVar(&o.cores, "cores", 0, "`cores` that this process uses at once (default $GOMAXPROCS, else the container's CPU limit, else all)")
	f.Var(&o.memory, "memory",
		"`size` that this process may use, such as 2GiB, or 50% of the container's limit or else the machine's memory; "+
			"caches and buffers follow from it (default 100%)")
	f.DurationVar(&o.timerSlack, "timer-slack", defaultTimerSlack,
		"re-execute at startup so that timers may fire this `time` late, which saves CPU; 0 turns it off")
	f.BoolVar(&o.printConfig, "print-config", false, "print the configuration as YAML, with the source of each value, and exit")
	f.BoolVar(&o.common.MetricsReach.RemoteProfiles, "remote-profiles", false, "serve /debug/pprof to all clients of --metrics-addr, not only on loopback")
	f.StringVar(&o.logLevel, "log-level", "info", "debug, info, warn or error")
	f.StringVar(&o.logFormat, "log-format", "text", "text or json")
}

func (o *instance) value(flag string) string { return o.flags.Lookup(flag).Value.String() }

func (o *instance) run(ctx context.Context, out io.Writer) error {
	if err := o.load(); err != nil {
		return err
	}
	if err := o.loadEmbedded(); err != nil {
		return err
	}
	if o.printConfig {
		return o.dryRun(out)
	}
	if err := bypassProxies(); err != nil {
		return err
	}
	o.tune()
	if err := o.check(); err != nil {
		return err
	}
	// Catch signals only after o.tune, which may re-execute the program. A signal caught before that would be lost.
	ctx, stop := signal.NotifyContext(ctx, syscall.SIGINT, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // Stop catching signals after the first one, so that a second signal kills the process.
	if err := o.each(func(i *instance) error { return i.start(ctx) }); err != nil {
		return err
	}
	if o.embedded != nil {
		return o.serveBoth(ctx)
	}
	return o.serve(ctx)
}

// each calls the given function for this daemon, and then for the embedded daemon, if there is one.
func (o *instance) each(step func(*instance) error) error {
	if err := step(o); err != nil || o.embedded == nil {
		return err
	}
	return o.embedded.attribute(step(o.embedded))
}

func (o *instance) start(ctx context.Context) (err error) {
	if err := o.openTLS(ctx); err != nil {
		return err
	}
	o.common.MetricsReach.PublicFlags = publicFlags(o.flags)
	if o.runner, err = o.daemon.Start(o.common); err != nil {
		return err
	}
	if !o.common.TLS.Enabled() && !o.common.Insecure {
		o.common.Log.Warn("serving without TLS; see docs/operations/security.md, or accept this with --insecure")
	}
	return nil
}

func (o *instance) serve(ctx context.Context) error {
	if o.pidFile != "" {
		if err := os.WriteFile(o.pidFile, []byte(strconv.Itoa(os.Getpid())+"\n"), 0o644); err != nil {
			return fmt.Errorf("--pid-file: %w", err)
		}
		defer os.Remove(o.pidFile)
	}
	ctx = flagconfig.WithSettings(ctx, o.settings)
	if err := o.runner.Run(memory.WithShare(ctx, o.share)); err != nil {
		return err
	}
	o.common.Log.Info("stopped")
	return nil
}

// tune applies the flags --cores and --timer-slack. Timer slack lets Linux wake sleeping threads late, which saves
// CPU. scripts/bench-runtime measures how much.
func (o *instance) tune() {
	if o.cores > 0 {
		sched.SetProcs(int(o.cores))
	}
	reexec(o.timerSlack)
}
