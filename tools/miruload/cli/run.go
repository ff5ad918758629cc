package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"golang.org/x/term"

	"github.com/miruvor/miruvor/internal/net/address"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/tools/internal/login"
	"github.com/miruvor/miruvor/tools/internal/usage"
	"github.com/miruvor/miruvor/tools/miruload/cluster"
	"github.com/miruvor/miruvor/tools/miruload/load"
	"github.com/miruvor/miruvor/tools/miruload/report"
	"github.com/miruvor/miruvor/tools/miruload/result"
	"github.com/miruvor/miruvor/tools/miruload/runner"
	"github.com/miruvor/miruvor/tools/miruload/target"
)

type runFlags struct {
	target      string
	endpoints   []string
	connections int
	wait        int
	tls         tlsconfig.Files
	login       login.Source

	load     load.Config
	skipFill bool

	serverPIDs []int
	readyFile  string
	json, html string
}

func newRun() *cobra.Command {
	var f runFlags
	cmd := &cobra.Command{
		Use:   "run",
		Short: "Run one workload against one target",
		Long: `Fills the store with keys, lets the load run for a while, and measures.

Without --rate it is a closed loop: each caller sends its next operation when
the last was answered. With --rate operations are due at a constant rate, and
latency counts from when they were due.

An interrupted run reports what it has measured and verified so far.`,
		Example: `  miruload run --endpoints localhost:7400 --mix put --callers 256
  miruload run --ready-file ready.json --mix ycsb-b --rate 20000 --callers 1000 --verify`,
		Args: cobra.MatchAll(cobra.NoArgs, f.checkEndpoints),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return f.run(cmd.Context(), cmd.OutOrStdout(), cmd.ErrOrStderr())
		},
	}
	f.add(cmd.Flags())
	return cmd
}

func (f *runFlags) add(s *pflag.FlagSet) {
	c := &f.load
	s.StringVar(&f.target, "target", "miruvor", "system under test: "+strings.Join(target.Names(), ", "))
	s.StringSliceVar(&f.endpoints, "endpoints", nil, "comma-separated server `addresses` (default those of --ready-file, else localhost:7400)")
	s.IntVar(&f.connections, "connections", 1, "client connections, shared by the callers evenly")
	s.IntVar(&f.wait, "wait", 0, "with redis: `replicas` that each write waits for")
	f.login.AddFlags(s)
	s.StringVar(&f.tls.CA, "tls-ca", "", "PEM `file` of the authority that signed the servers' certificates")
	s.StringVar(&f.tls.Cert, "tls-cert", "", "PEM `file` of this client's certificate")
	s.StringVar(&f.tls.Key, "tls-key", "", "PEM `file` of its key")

	s.StringVar(&c.Mix, "mix", "get", "get, put, ycsb-a to ycsb-f, or `weights` such as read=9,update=1 (read, update, insert, scan, rmw)")
	s.StringVar(&c.Distribution, "distribution", "", "which keys: uniform, zipfian or latest (default that of the mix)")
	s.Uint64Var(&c.Keys, "keys", 100_000, "number of keys to preload")
	s.IntVar(&c.KeyBytes, "key-size", 16, "`bytes` of a key")
	s.IntVar(&c.ValueBytes, "value-size", 100, "`bytes` of a value")
	s.Uint64Var(&c.Seed, "seed", 1, "random seed for keys and operations")
	s.BoolVar(&f.skipFill, "skip-fill", false, "do not write the keys first: they are there from an earlier run")

	s.IntVar(&c.Callers, "callers", 64, "number of concurrent callers")
	s.Float64Var(&c.Rate, "rate", 0, "`operations` due per second; 0 is a closed loop")
	s.DurationVar(&c.Interval, "interval", 0, "time between two points of the plots (default a sixtieth of --duration, at most 10s)")
	s.DurationVar(&c.Warmup, "warmup", 2*time.Second, "how long the load runs before it is measured")
	s.DurationVar(&c.Duration, "duration", 10*time.Second, "how long it is measured")
	s.DurationVar(&c.Timeout, "timeout", 10*time.Second, "timeout of one operation")
	s.BoolVar(&c.Verify, "verify", false, "check every read against what was acknowledged")

	s.IntSliceVar(&f.serverPIDs, "server-pids", nil, "process `ids` of all servers, whose CPU time is measured")
	s.StringVar(&f.readyFile, "ready-file", "", "ready `file` of miructl playground: its routers and the process ids of its servers")
	s.StringVar(&f.json, "json", "", "write the result to this `file`")
	s.StringVar(&f.html, "html", "", "write a report with plots to this `file`")
}

func (f *runFlags) run(ctx context.Context, out, errOut io.Writer) error {
	if err := f.findServers(); err != nil {
		return err
	}
	if f.load.Warmup == 0 {
		// --warmup=0 asks for no warm-up. Pass that on as -1, because load.Config would treat 0 as "use the default".
		f.load.Warmup = -1
	}
	f.load.Target = f.target
	f.load.Progress = progress(errOut)
	if err := f.load.WithDefaults().Validate(); err != nil {
		return err
	}
	defer func() {
		for _, kv := range f.load.Connections {
			_ = kv.Close() // An error from Close does not matter, because all requests have ended.
		}
	}()
	if err := f.connect(ctx); err != nil {
		return err
	}
	r, err := f.measure(ctx, errOut)
	if r == nil {
		return err
	}
	report.Run(out, r)
	return errors.Join(f.keep(r), err)
}

func (f *runFlags) measure(ctx context.Context, errOut io.Writer) (*result.Run, error) {
	f.load.Filled = filling(errOut, f.load.Keys)
	l, err := load.New(f.load)
	if err != nil {
		return nil, err
	}
	if !f.skipFill {
		begin := time.Now()
		if err := l.Fill(ctx); err != nil {
			return nil, err
		}
		fmt.Fprintf(errOut, "filled with %s in %v\n", plural.Of(f.load.Keys, "key"), time.Since(begin).Round(time.Millisecond))
	}
	return l.Run(ctx)
}

func (f *runFlags) keep(r *result.Run) error {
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

// checkEndpoints rejects addresses that the client for --target can never use.
func (f *runFlags) checkEndpoints(cmd *cobra.Command, _ []string) (err error) {
	f.endpoints, err = address.Usable(target.AddressForm(f.target), "--endpoints", f.endpoints, func(err error) {
		cmd.PrintErrln("miruload: ignoring", err)
	})
	return err
}

// findServers determines the servers' addresses and process IDs, from --ready-file or from the other flags.
func (f *runFlags) findServers() error {
	if f.readyFile != "" {
		if len(f.serverPIDs) > 0 {
			return errors.New("--ready-file names the servers' process ids: leave --server-pids out")
		}
		ready, err := cluster.ReadReady(f.readyFile)
		if err != nil {
			return err
		}
		f.load.Servers = ready.Processes()
		if len(f.endpoints) == 0 {
			f.endpoints = ready.Endpoints(f.target)
		}
		if len(f.endpoints) == 0 {
			return fmt.Errorf("%s: no router there serves %s", f.readyFile, f.target)
		}
	}
	for _, pid := range f.serverPIDs {
		p, err := usage.Named(pid)
		if err != nil {
			return fmt.Errorf("--server-pids: %w", err)
		}
		f.load.Servers = append(f.load.Servers, p)
	}
	if len(f.endpoints) == 0 {
		f.endpoints = []string{"localhost:7400"}
	}
	return nil
}

const (
	maxConnections = 1024
	connectTimeout = 10 * time.Second
)

func (f *runFlags) connect(ctx context.Context) error {
	if f.connections < 1 || f.connections > maxConnections {
		return fmt.Errorf("--connections %d: choose 1 to %d", f.connections, maxConnections)
	}
	creds, err := f.tls.Client()
	if err != nil {
		return err
	}
	config, err := f.tls.ClientConfig()
	if err != nil {
		return err
	}
	user, err := login.Find(ctx, f.login, login.Source{}, login.Prompt{In: os.Stdin, Out: os.Stderr})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	for range f.connections {
		kv, err := target.Open(ctx, f.target, target.Options{
			Endpoints: f.endpoints, Credentials: creds, TLS: config, Login: user.Credentials, WaitReplicas: f.wait,
			Callers: (f.load.Callers + f.connections - 1) / f.connections,
		})
		if err != nil {
			return err
		}
		f.load.Connections = append(f.load.Connections, kv)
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
