package daemon

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/miruvor/miruvor/internal/process/memory"
	"github.com/miruvor/miruvor/internal/process/telemetry"
)

// load reads the configuration from all its sources, and checks the flags that the daemons have in common.
func (o *instance) load() (err error) {
	d, flags := o.daemon, o.flags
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
	if err := d.Addresses.checkReach(flags, o.common); err != nil {
		return o.config.Locate(err)
	}
	o.common.MetricsReach.AlsoLoopback = d.Addresses.placeMetrics(flags)
	o.settings = o.config.Settings()
	return nil
}

func (o *instance) checkTuning() error {
	switch {
	case o.timerSlack < 0 || o.timerSlack > maxTimerSlack:
		return fmt.Errorf("--timer-slack is %v: give 0 to %v, well below a Raft tick", o.timerSlack, maxTimerSlack)
	case o.cores > maxCores:
		return fmt.Errorf("--cores is %d: give at most %d", o.cores, maxCores)
	}
	return nil
}

// check determines how much memory each daemon of this process gets, and then checks each daemon's own flags.
func (o *instance) check() error {
	o.config.Log(o.common.Log)
	if e := o.embedded; e != nil {
		if err := o.shareMemory(); err != nil {
			return err
		}
		e.config.Log(e.common.Log)
	} else {
		o.share = memory.ShareOf(o.daemon.Memory.apply(o.memory, o.config.OtherDaemons(), o.common.Log))
	}
	return o.each(func(i *instance) error {
		if i.daemon.Check == nil {
			return nil
		}
		return i.config.Locate(i.daemon.Check(i.common))
	})
}

// dryRun implements --print-config: it checks and prints the configuration. An invalid value is an error.
//
// A missing file or a missing required flag causes only a warning, because it may not be missing in the real run. The
// daemon may run on another machine, as another user, or with more flags from systemd.
func (o *instance) dryRun(out io.Writer) error {
	var text bytes.Buffer
	// Format the configuration before o.check runs. o.check stores computed memory limits in the flags, and those
	// must not appear in the output.
	if err := o.each(func(i *instance) error { return i.config.Print(&text) }); err != nil {
		return err
	}
	for _, name := range o.daemon.Required {
		if value := o.flags.Lookup(name).Value; value.String() == "" {
			o.warnAbsent(fmt.Errorf("--%s is required", name))
			_ = value.Set(name) // a placeholder value, so that the other checks can run
		}
	}
	if err := o.check(); err != nil {
		return err
	}
	if err := o.each((*instance).checkFiles); err != nil {
		return err
	}
	_, err := text.WriteTo(out)
	return err
}

func (o *instance) checkFiles() error {
	for _, name := range []string{"pid-file", "audit-log"} {
		file, _ := o.flags.GetString(name)
		if _, err := os.Stat(filepath.Dir(file)); err != nil && file != "" {
			o.warnAbsent(fmt.Errorf("--%s: %w", name, err))
		}
	}
	_, err := o.common.TLS.Open(advertisedHosts(o.flags)...)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		o.warnAbsent(err)
		return nil
	}
	return o.config.Locate(err)
}

func (o *instance) warnAbsent(err error) {
	o.common.Log.Warn("the daemon would not start here", "cause", o.config.Locate(err))
}
