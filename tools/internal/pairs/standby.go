package pairs

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/miruvor/miruvor/internal/keyspace"
)

// standby is a second cluster, which follows a continuous backup of the trial's cluster. No fault strikes it but its own
// kind, and no remedy is followed there until the trial ends with a planned switchover.
type standby struct {
	location string
	// volumes is on a disk, because raft.log=disk refuses a tmpfs.
	volumes               string
	driver, store, router *host
	stopFollowing         context.CancelFunc
}

var lastDelta = regexp.MustCompile(`standby promote --delta (\d+)`)

func stepStandbyClock(t *trial, _ *host) error {
	t.stepClock(t.standby.store, clockStep)
	return nil
}

// startStandby returns once the standby has the keys with TTLs that the trial has begun with.
func (t *trial) startStandby() (err error) {
	s := t.standby
	s.location = filepath.Join(t.dir, "continuous-backup")
	if s.volumes, err = os.MkdirTemp("/var/tmp", "miruvor-standby-"); err != nil {
		return err
	}
	s.driver, s.store, s.router = s.newHost("standby-driver"), s.newHost("standby-store"), s.newHost("standby-router")
	s.driver.Machine, s.store.Machine, s.router.Machine = t.site.(SimulatedSite).NewStandby(s.driver.dir, s.store.dir, s.router.dir)
	t.supervised = append(t.supervised, s.driver, s.store, s.router)
	following, stop := context.WithCancel(t.ctx)
	s.stopFollowing = stop
	t.keepRunning(t.ctx, t.withLogin([]string{"backup", "follow", s.location, "--every", backupInterval.String()}, t.drivers))
	t.keepRunning(following, s.args("standby", "follow", s.location))
	return t.await(stepTimeout, t.standbyHasEveryKey)
}

func (s *standby) newHost(name string) *host {
	return &host{name: name, dir: filepath.Join(s.volumes, name)}
}

func (s *standby) args(words ...string) []string {
	return append(words, "--endpoints", s.driver.Addr())
}

// keepRunning runs miructl as a service until ctx ends.
func (t *trial) keepRunning(ctx context.Context, args []string) {
	t.background.Go(func() {
		for ctx.Err() == nil {
			err := t.site.Miructl(ctx, args, strings.NewReader(""), t.log)
			t.logf("miructl %s %s has ended: %v", args[0], args[1], err)
			select {
			case <-ctx.Done():
			case <-time.After(restartInterval):
			}
		}
	})
}

// switchToStandby makes a planned switchover. With even seeds, the administrator first follows the standby's health, and
// it must then get every key by itself. With odd ones, the promotion must refuse or reload.
func (t *trial) switchToStandby(seed uint64) error {
	s := t.standby
	if s == nil {
		return nil
	}
	var delta []string
	steps := []func() error{func() error {
		out, err := t.miructlWith("", []string{"cluster", "mode", "read-only", "--backup", s.location})
		delta = lastDelta.FindStringSubmatch(out)
		return err
	}}
	if seed%2 == 0 {
		steps = append(steps, func() error { return t.onStandby("cluster", "health") }, t.standbyHasEveryKey)
	} else {
		s.stopFollowing()
	}
	steps = append(steps, func() error { return t.onStandby("standby", "promote", s.location, "--delta", delta[1]) })
	for _, step := range steps {
		if err := t.await(patience, step); err != nil {
			return Violation(fmt.Sprint("the switchover does not succeed: ", err))
		}
	}
	if err := t.standbyHasEveryKey(); err != nil {
		return Violation(fmt.Sprint("after a planned promotion: ", err))
	}
	return nil
}

// onStandby runs a command. If it fails, the administrator follows the remedy that it names, for the next attempt.
func (t *trial) onStandby(words ...string) error {
	s := t.standby
	out, err := t.output(s.args(words...))
	if err == nil {
		return nil
	}
	t.logf("on the standby: %v", err)
	follow := func(remedy string, args ...string) {
		t.outcome.note(remedy)
		_, failure := t.output(s.args(append(strings.Fields(remedy), args...)...))
		t.logf("the administrator tries %q on the standby: %v", remedy, failure)
	}
	switch {
	case strings.Contains(out, "miructl "+resetTime):
		follow(resetTime)
	case strings.Contains(out, "miructl "+reloadStandby):
		follow(reloadStandby, s.location, "--yes")
	}
	t.pass(healthInterval)
	return err
}

// standbyHasEveryKey scans the primary last, so that a key which expires meanwhile is not missed.
func (t *trial) standbyHasEveryKey() error {
	scan := []string{"kv", "scan", "--keys-only"}
	has, err := t.output(t.standby.args(scan...))
	if err != nil {
		return err
	}
	wants, err := t.output(t.withLogin(scan, t.drivers))
	if err != nil {
		return err
	}
	if !strings.Contains(wants, applicationPrefix) {
		return errors.New("the scan of the primary lacks the application's keys")
	}
	missing := without(slices.Collect(strings.Lines(wants)), slices.Collect(strings.Lines(has)))
	// A standby's etcd has no timers until its jump.
	timers := string(keyspace.EtcdPrefix(etcdName)) + "t"
	if missing = slices.DeleteFunc(missing, func(key string) bool { return strings.Contains(key, timers) }); len(missing) > 0 {
		return fmt.Errorf("the standby lacks %d keys, such as %q", len(missing), missing[0])
	}
	return nil
}

// removeStandby does nothing if the trial has none.
func (t *trial) removeStandby() {
	if s := t.standby; s != nil && s.router != nil {
		if err := errors.Join(t.kill(s.driver, s.store, s.router), os.RemoveAll(s.volumes)); err != nil {
			t.logf("the standby's volumes remain: %v", err)
		}
	}
}

// output runs miructl without logging what it prints.
func (t *trial) output(args []string) (string, error) {
	ctx, cancel := context.WithTimeout(t.ctx, remedyTakes)
	defer cancel()
	var out strings.Builder
	if err := t.site.Miructl(ctx, args, strings.NewReader(""), &out); err != nil {
		return out.String(), fmt.Errorf("miructl %s: %s: %w", strings.Join(args, " "), strings.TrimSpace(out.String()), err)
	}
	return out.String(), nil
}
