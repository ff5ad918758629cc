// Package daemon is what the mains of the daemons share: the flags that all of
// them have, the log, the pid file, and the end by a signal.
package daemon

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"runtime"
	"strconv"
	"syscall"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/miruvor/miruvor/internal/address"
	"github.com/miruvor/miruvor/internal/telemetry"
	"github.com/miruvor/miruvor/internal/tlsconfig"
	"github.com/miruvor/miruvor/internal/version"
)

// Daemon is one process that serves until it is told to stop.
type Daemon struct {
	Name  string // of the binary
	Short string // what it does, in a line
	// Formats are those that it writes, for --version.
	Formats []version.Format
	// Linked names a library that it is linked with, for --version.
	Linked string
	// Environment is what that library reads before the program begins, as
	// name=value. What is set already stays.
	Environment []string
	// Flags adds the daemon's own flags.
	Flags func(*pflag.FlagSet)
	// Addresses are checked before Start.
	Addresses Addresses
	// Start takes its ports and directories, and returns what runs until its
	// context ends. The ports of a process that has a pid file are its own.
	Start func(Common) (Runner, error)
}

// Common is what all daemons are told.
type Common struct {
	Log *slog.Logger
	TLS tlsconfig.Files
}

// Runner serves until its context ends.
type Runner interface{ Run(context.Context) error }

// Main runs the daemon and ends the process: with 0 if it was told to stop, 2 for
// an address that can never work, 1 otherwise.
// The first signal stops it in good order, a second one at once.
func Main(d Daemon) {
	beginAnew(d.Environment)
	tolerateGarbage()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	context.AfterFunc(ctx, stop) // later signals have their usual effect
	if err := Command(d).ExecuteContext(ctx); err != nil {
		fmt.Fprintf(os.Stderr, "%s: %v\n", d.Name, err)
		if errors.As(err, new(*address.Error)) {
			os.Exit(2)
		}
		os.Exit(1)
	}
}

// options are the common flags.
type options struct {
	common              Common
	pidFile             string
	cores               uint
	logLevel, logFormat string
}

// Command is the daemon's command line.
func Command(d Daemon) *cobra.Command {
	var o options
	cmd := &cobra.Command{
		Use:           d.Name,
		Short:         d.Short,
		Args:          cobra.NoArgs,
		Version:       d.version(),
		SilenceUsage:  true,
		SilenceErrors: true,
		RunE:          func(cmd *cobra.Command, _ []string) error { return o.run(cmd.Context(), d, cmd.Flags()) },
	}
	cmd.SetVersionTemplate("{{.Version}}\n")
	cmd.CompletionOptions.DisableDefaultCmd = true
	d.Flags(cmd.Flags())
	o.flags(cmd.Flags())
	return cmd
}

func (d Daemon) version() string {
	text := version.String(d.Name, d.Formats...)
	if d.Linked != "" {
		text += "\n  " + d.Linked
	}
	return text
}

func (o *options) flags(f *pflag.FlagSet) {
	f.StringVar(&o.common.TLS.Cert, "tls-cert", "", "PEM `file` of this process's certificate")
	f.StringVar(&o.common.TLS.Key, "tls-key", "", "PEM `file` of its key")
	f.StringVar(&o.common.TLS.CA, "tls-ca", "", "PEM `file` of the authority that signed the others' certificates")
	f.StringVar(&o.pidFile, "pid-file", "", "write the process id to this `file`, and remove it at the end")
	f.UintVar(&o.cores, "cores", 0, "`cores` that this process uses at once (default all, or what GOMAXPROCS says)")
	f.StringVar(&o.logLevel, "log-level", "info", "debug, info, warn or error")
	f.StringVar(&o.logFormat, "log-format", "text", "text or json")
}

func (o *options) run(ctx context.Context, d Daemon, flags *pflag.FlagSet) error {
	log, err := telemetry.NewLogger(os.Stderr, o.logLevel, o.logFormat)
	if err != nil {
		return err
	}
	o.common.Log = log
	if err := d.Addresses.check(flags, log); err != nil {
		return err
	}
	if err := bypassProxies(); err != nil {
		return err
	}
	if o.cores > 0 {
		runtime.GOMAXPROCS(int(o.cores))
	}
	runner, err := d.Start(o.common)
	if err != nil {
		return err
	}
	if o.pidFile != "" {
		if err := os.WriteFile(o.pidFile, []byte(strconv.Itoa(os.Getpid())+"\n"), 0o644); err != nil {
			return fmt.Errorf("--pid-file: %w", err)
		}
		defer os.Remove(o.pidFile)
	}
	if err := runner.Run(ctx); err != nil {
		return err
	}
	log.Info("stopped")
	return nil
}
