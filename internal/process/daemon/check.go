package daemon

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/spf13/pflag"

	"github.com/miruvor/miruvor/internal/process/memory"
	"github.com/miruvor/miruvor/internal/process/telemetry"
)

// load reads all sources, and checks the flags that the daemons have in common.
func (o *options) load(flags *pflag.FlagSet, d Daemon) (err error) {
	if err := o.config.Load(os.Environ()); err != nil {
		return err
	}
	if _, err := telemetry.NewLogger(io.Discard, o.logLevel, ""); err != nil {
		return o.config.Locate(fmt.Errorf("--log-level: %w", err))
	}
	if o.common.Log, err = telemetry.NewLogger(os.Stderr, o.logLevel, o.logFormat); err != nil {
		return o.config.Locate(fmt.Errorf("--log-format: %w", err))
	}
	err = errors.Join(d.Addresses.check(flags, o.common.Log), d.Memory.check(o.memory.Size), o.checkTuning(), o.checkTLS())
	if err != nil {
		return o.config.Locate(err)
	}
	o.common.MetricsReach.AlsoLoopback = d.Addresses.placeMetrics(flags)
	return nil
}

func (o *options) checkTuning() error {
	switch {
	case o.timerSlack < 0 || o.timerSlack > maxTimerSlack:
		return fmt.Errorf("--timer-slack is %v: give 0 to %v, well below a Raft tick", o.timerSlack, maxTimerSlack)
	case o.cores > maxCores:
		return fmt.Errorf("--cores is %d: give at most %d", o.cores, maxCores)
	}
	return nil
}

// check divides the memory, and then checks the daemon's own flags.
func (o *options) check(d Daemon) error {
	o.config.Log(o.common.Log)
	o.share = memory.ShareOf(d.Memory.apply(o.memory, o.config.OtherDaemons(), o.common.Log))
	if d.Check == nil {
		return nil
	}
	return o.config.Locate(d.Check(o.common))
}

// dryRun is --print-config. It may run on another machine, as another user, or without the flags
// of a systemd unit. So what is merely absent causes a warning, and what is wrong an error.
func (o *options) dryRun(out io.Writer, flags *pflag.FlagSet, d Daemon) error {
	var text bytes.Buffer
	if err := o.config.Print(&text); err != nil { // before check fills in the budgets
		return err
	}
	absent := func(err error) {
		o.common.Log.Warn("the daemon would not start here", "cause", o.config.Locate(err))
	}
	for _, name := range d.Required {
		if value := flags.Lookup(name).Value; value.String() == "" {
			absent(fmt.Errorf("--%s is required", name))
			_ = value.Set(name) // any text lets the other checks run
		}
	}
	for _, name := range []string{"pid-file", "audit-log"} {
		file, _ := flags.GetString(name)
		if _, err := os.Stat(filepath.Dir(file)); err != nil && file != "" {
			absent(fmt.Errorf("--%s: %w", name, err))
		}
	}
	if err := o.check(d); err != nil {
		return err
	}
	switch _, err := o.common.TLS.Open(advertisedHosts(flags)...); {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, fs.ErrPermission):
		absent(err)
	case err != nil:
		return o.config.Locate(err)
	}
	_, err := text.WriteTo(out)
	return err
}
