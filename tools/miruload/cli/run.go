package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"golang.org/x/term"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/tools/internal/proc"
	"github.com/miruvor/miruvor/tools/internal/usage"
	"github.com/miruvor/miruvor/tools/miruload/load"
	"github.com/miruvor/miruvor/tools/miruload/report"
	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/runner"
	"github.com/miruvor/miruvor/tools/miruload/target"
)

const maxConnections = 1024

type runFlags struct {
	connectFlags
	connections int
	wait        int

	load   load.Config
	parent string // the flag --prefix
	reuse  string
	keep   bool

	serverPIDs []int
	json, html string

	outlive outliveFunc
}

// outliveFunc is [outliveTerminal], except in tests in virtual time, which cannot handle signals.
type outliveFunc func(context.Context) (_ context.Context, stop func())

func newRun(outlive outliveFunc) *cobra.Command {
	f := runFlags{outlive: outlive}
	cmd := &cobra.Command{
		Use:   "run",
		Short: "Put load on a cluster, and measure throughput and latency",
		Long: `Writes keys, lets the load run for a while, measures, and deletes the keys.

Each run has a new prefix, such as miruload-5f0c91ab/, which it prints first. It
reads, writes and deletes no other keys. After Ctrl-C it reports what it has
measured so far, and deletes its keys too.

Without --rate it is a closed loop: each caller sends its next operation when
the last was answered. With --rate operations are due at a constant rate, and
latency counts from when they were due.`,
		Example: `  miruload run --endpoints localhost:7400 --mix put --callers 256
  miruload run --tls-ca ca.pem --token-file load.token --mix ycsb-b --rate 2000 --verify
  miruload run --keys 10000000 --keep
  miruload run --keys 10000000 --reuse miruload-5f0c91ab/`,
		Args: cobra.MatchAll(cobra.NoArgs, f.checkEndpoints, f.choosePrefix),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return f.run(cmd.Context(), cmd.OutOrStdout(), cmd.ErrOrStderr())
		},
	}
	f.add(cmd.Flags())
	return cmd
}

func (f *runFlags) add(s *pflag.FlagSet) {
	c := &f.load
	f.connectFlags.add(s)
	s.IntVar(&f.connections, "connections", 1, "client connections, shared by the callers evenly")
	s.IntVar(&f.wait, "wait", 0, "with redis: `replicas` that each write waits for")

	s.StringVar(&f.parent, "prefix", "", "`text` to put before the run's own prefix, such as app/ for a user who may write only there")
	s.BoolVar(&f.keep, "keep", false, "do not delete the keys at the end; miruload clean deletes them later")
	s.StringVar(&f.reuse, "reuse", "", "use the keys that a run with --keep has left under this `prefix`, and keep them")

	s.StringVar(&c.Mix, "mix", "get", "get, put, ranges, ycsb-a to ycsb-f, or `weights` such as read=9,update=1 (read, update, insert, scan, rmw, range)")
	s.StringVar(&c.Distribution, "distribution", "", "which keys: uniform, zipfian or latest (default that of the mix)")
	s.Uint64Var(&c.Keys, "keys", 100_000, "number of keys to preload")
	s.IntVar(&c.KeyBytes, "key-size", 16, "`bytes` of a key, without the prefix; sizes near the limit of 4096 include it")
	s.IntVar(&c.ValueBytes, "value-size", 100, "`bytes` of a value")
	s.Uint64Var(&c.Seed, "seed", 1, "random seed for keys and operations")

	s.IntVar(&c.Callers, "callers", 64, "number of concurrent callers")
	s.Float64Var(&c.Rate, "rate", 0, "`operations` due per second; 0 is a closed loop")
	s.DurationVar(&c.Interval, "interval", 0, "time between two points of the plots (default a sixtieth of --duration, at most 10s)")
	s.DurationVar(&c.Warmup, "warmup", 2*time.Second, "how long the load runs before it is measured")
	s.DurationVar(&c.Duration, "duration", 10*time.Second, "how long it is measured")
	s.DurationVar(&c.Timeout, "timeout", 10*time.Second, "timeout of one operation")
	s.BoolVar(&c.Verify, "verify", false, "check every read against what was acknowledged")

	s.IntSliceVar(&f.serverPIDs, "server-pids", nil, "process `ids` of all servers, whose CPU time is measured")
	s.StringVar(&f.json, "json", "", "write the result to this `file`")
	s.StringVar(&f.html, "html", "", "write a report with plots to this `file`")
}

// choosePrefix decides where the keys are.
func (f *runFlags) choosePrefix(*cobra.Command, []string) (err error) {
	switch {
	case f.reuse == "":
		f.load.Prefix, err = load.NewPrefix(f.parent)
	case f.parent != "":
		err = errors.New("--reuse takes the whole prefix: leave --prefix out")
	default:
		f.load.Prefix, err = load.ParsePrefix(f.reuse)
		f.keep = true // This run has not written the keys, and another run may be using them.
	}
	return err
}

func (f *runFlags) run(ctx context.Context, out, errOut io.Writer) error {
	if err := f.configure(errOut); err != nil {
		return err
	}
	defer func() {
		for _, kv := range f.load.Connections {
			_ = kv.Close() // An error from Close does not matter, because all requests have ended.
		}
	}()
	var err error
	f.load.Connections, err = f.connect(ctx, f.connections, target.Options{
		Prefix: f.load.Prefix, WaitReplicas: f.wait, Callers: (f.load.Callers + f.connections - 1) / f.connections,
	})
	if err != nil {
		return err
	}
	l, err := load.New(f.load)
	if err != nil {
		return err
	}
	ctx, stop := f.outlive(ctx)
	defer stop()
	if f.reuse != "" {
		if err := l.CheckFilled(ctx); err != nil {
			return fmt.Errorf("--reuse: %w", err)
		}
	}
	fmt.Fprintf(errOut, "the keys of this run are under %s\n", f.load.Prefix)
	err = f.measure(ctx, l, out, errOut)
	return errors.Join(err, f.cleanUp(context.WithoutCancel(ctx), l, errOut))
}

// configure completes the load's configuration from the flags, and validates it.
func (f *runFlags) configure(errOut io.Writer) (err error) {
	if f.readyFile != "" && len(f.serverPIDs) > 0 {
		return errors.New("--ready-file names the servers' process ids: leave --server-pids out")
	}
	if f.connections < 1 || f.connections > maxConnections {
		return fmt.Errorf("--connections %d: choose 1 to %d", f.connections, maxConnections)
	}
	if f.load.Servers, err = f.findServers(); err != nil {
		return err
	}
	for _, pid := range f.serverPIDs {
		p, err := usage.Named(pid)
		if err != nil {
			return fmt.Errorf("--server-pids: %w", err)
		}
		f.load.Servers = append(f.load.Servers, p)
	}
	if f.load.Warmup == 0 {
		// --warmup=0 asks for no warm-up. Pass that on as -1, because load.Config would treat 0 as "use the default".
		f.load.Warmup = -1
	}
	f.load.Target = f.target
	f.load.Progress = progress(errOut)
	f.load.Filled = filling(errOut, f.load.Keys)
	return f.load.WithDefaults().Validate()
}

// outliveTerminal keeps the program alive for its clean-up when its output goes away. A closed terminal then cancels
// the returned context. A write to a closed pipe only fails, as it does when Ctrl-C has also ended "tee".
func outliveTerminal(ctx context.Context) (_ context.Context, stop func()) {
	pipes := make(chan os.Signal, 1)
	signal.Notify(pipes, syscall.SIGPIPE)
	cancel := func() {}
	if !signal.Ignored(syscall.SIGHUP) { // Under nohup, the run goes on.
		ctx, cancel = signal.NotifyContext(ctx, syscall.SIGHUP)
	}
	return ctx, func() {
		cancel()
		signal.Stop(pipes)
	}
}

// measure writes the keys, runs the load, and reports the result.
func (f *runFlags) measure(ctx context.Context, l *load.Load, out, errOut io.Writer) error {
	if f.reuse == "" {
		begin := time.Now()
		if err := l.Fill(ctx); err != nil {
			return err
		}
		fmt.Fprintf(errOut, "filled with %s in %v\n", plural.Of(f.load.Keys, "key"), time.Since(begin).Round(time.Millisecond))
	}
	r, err := l.Run(ctx)
	if r == nil {
		return err
	}
	report.Run(out, r)
	return errors.Join(f.save(r), err)
}

// cleanUp deletes the keys of the run, or says how to use and delete them later.
func (f *runFlags) cleanUp(ctx context.Context, l *load.Load, errOut io.Writer) error {
	prefix := f.load.Prefix
	kv, canClean := f.load.Connections[0].(target.Cleaner)
	switch {
	case !canClean:
		fmt.Fprintf(errOut, "the keys stay under %s, because miruload cannot delete keys of %s\n", prefix, f.target)
		return nil
	case f.keep:
		fmt.Fprintf(errOut, "the keys stay: use them with --reuse %s, and delete them with: %s\n", proc.Quote(prefix), f.cleanCommand(prefix))
		return nil
	}
	return f.clean(ctx, kv, prefix, l.Settled(), errOut)
}

func (f *runFlags) save(r *result.Run) error {
	if f.json != "" {
		if err := result.WriteFile(f.json, r); err != nil {
			return err
		}
	}
	if f.html != "" {
		if err := writeReport(f.html, r, report.RunHTML); err != nil {
			return err
		}
	}
	if r.Verify != nil && r.Verify.Wrong > 0 {
		return runner.CheckError{Err: fmt.Errorf("%s wrong, of %d", plural.Choose(r.Verify.Wrong, "read was", "reads were"), r.Verify.Reads)}
	}
	return nil
}

// terminal returns the writer as a file if it is a terminal, and otherwise nil. Progress is shown only on a terminal.
func terminal(out io.Writer) *os.File {
	if f, ok := out.(*os.File); ok && term.IsTerminal(int(f.Fd())) {
		return f
	}
	return nil
}

// The function "filling" returns a callback that shows progress while miruload writes the initial keys. The callback
// updates the display after each 1 % of the keys. The result is nil if "out" is not a terminal.
func filling(out io.Writer, keys uint64) func(int) {
	f := terminal(out)
	if f == nil {
		return nil
	}
	var filled atomic.Uint64
	step := max(keys/100, 1)
	return func(n int) {
		if now := filled.Add(uint64(n)); now/step > (now-uint64(n))/step {
			fmt.Fprintf(f, "\r\033[Kfilled %d of %s\r", now, plural.Of(keys, "key"))
		}
	}
}

// progress returns a callback that shows the current throughput, latency and errors. It returns nil if "out" is not a
// terminal.
func progress(out io.Writer) func(result.Interval) {
	f := terminal(out)
	if f == nil {
		return nil
	}
	return func(i result.Interval) {
		fmt.Fprintf(f, "\r\033[K%5.1f s  %9.0f ops/s  p50 %s  p99 %s  max %s  %s\r",
			i.Seconds, i.OpsPerSecond, report.Micros(i.P50), report.Micros(i.P99), report.Micros(i.Max), plural.Of(i.Errors, "error"))
	}
}
