package pairs

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/miruvor/miruvor/internal/adminview"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/tools/internal/launch"
)

// settle waits until the cluster has fully recovered. If that takes long, it makes the repairs that `miructl cluster
// health` advises.
func (t *trial) settle() error {
	since, wait := time.Now(), patience
	for followed := 0; t.ctx.Err() == nil; {
		t.pass(healthInterval)
		err := t.whole()
		switch {
		case err == nil || errors.As(err, new(Violation)):
			return err
		case followed == maxRemedies:
			return Violation(fmt.Sprintf("the remedies do not help: %v", err))
		case time.Since(since) > stuckAfter:
			return Violation(fmt.Sprintf("the cluster neither heals nor names a remedy that works: %v", err))
		case time.Since(since) < wait:
			continue
		}
		t.logf("%v", err)
		if err := t.ledger.check(); err != nil {
			return err
		}
		if t.followHealth() {
			followed++
			since, wait = time.Now(), 0
		}
		wait += remedyTakes
	}
	return t.ctx.Err()
}

// survivesFailover checks that a cluster that has settled needs no remedy after a change of the leading driver.
func (t *trial) survivesFailover() error {
	err := t.changeLeadingDriver()
	if err == nil {
		err = t.await(patience, func() error {
			t.pass(healthInterval)
			err := inOrder(t.trulyHealthy, t.serves, t.countLosses)
			if errors.As(err, new(Violation)) {
				return launch.Fatal(err)
			}
			return err
		})
	}
	if err != nil {
		return Violation(fmt.Sprint("the cluster was healthy until its leading driver changed: ", err))
	}
	return nil
}

// The method "whole" checks that the cluster has fully recovered. It returns an error if the cluster is unhealthy, or
// if a shard's replicas differ or are corrupt.
func (t *trial) whole() error {
	verify := func() error { return t.miructl("cluster", "verify") }
	return inOrder(t.trulyHealthy, t.serves, verify, t.serves, t.countLosses)
}

func inOrder(checks ...func() error) error {
	for _, check := range checks {
		if err := check(); err != nil {
			return err
		}
	}
	return nil
}

func (t *trial) countLosses() error {
	keys, err := t.load.unserved()
	if err != nil {
		return err
	}
	batches, expired, err := t.application.audit()
	if err != nil {
		return err
	}
	puts, leases, err := t.etcd.audit()
	if err != nil {
		return err
	}
	expired += leases
	t.outcome.Lost, t.outcome.Expired = max(t.outcome.Lost, len(keys)+batches+puts), expired
	if expired > 0 && t.clocksAhead() <= 1 {
		return Violation(fmt.Sprintf("at most one clock was ahead, and TTLs have ended early: %d", expired))
	}
	if expired > 0 {
		if err := t.reportsEarlyExpiry(); err != nil {
			return err
		}
	}
	return t.auditTenant()
}

func isEarlyExpiry(f *pdpb.Finding) bool { return f.Kind == pdpb.FindingKeysExpiredEarly }

func (t *trial) reportsEarlyExpiry() error {
	status, err := t.completeStatus()
	if err == nil && !slices.ContainsFunc(status.Details, isEarlyExpiry) {
		return errors.New("TTLs have ended early, and health does not report it")
	}
	return err
}

// The method "serves" checks that the cluster reports itself healthy, has all its drivers and replicas, and accepts a
// write to every shard.
func (t *trial) serves() error {
	status, err := t.healthy()
	if err != nil {
		return err
	}
	if len(status.Pds) != Drivers {
		return fmt.Errorf("health says healthy, and the drivers are %v", status.Pds)
	}
	for _, route := range t.load.knownRoutes() {
		if len(route.Peers) != max(Stores, int(status.ReplicasWanted)) {
			return fmt.Errorf("health says healthy, and shard %d has %d replicas", route.Shard, len(route.Peers))
		}
	}
	return t.load.writeToEveryShard(valueBytes)
}

// healthy fails unless health says "healthy". It also refreshes the known routes.
func (t *trial) healthy() (*pdpb.ClusterStatusResponse, error) {
	status, err := t.status()
	if err != nil {
		return nil, err
	}
	if health := adminview.HealthOf(status); health.Health != adminview.Healthy {
		text := "health says " + health.Title()
		for _, f := range health.Findings {
			text += fmt.Sprintf("\n\t%s => %s", f.What, f.Todo)
		}
		return nil, errors.New(text)
	}
	_, err = t.load.shards()
	return status, err
}

// status returns the cluster's status. It removes any warning that writes may have been lost, and records that
// warning in t.outcome instead. The warning lasts a day, so the cluster would otherwise never look healthy again
// during the test. So does the warning that keys have expired early, which is right only if most clocks were ahead.
func (t *trial) status() (*pdpb.ClusterStatusResponse, error) {
	status, err := t.completeStatus()
	if err != nil {
		return nil, err
	}
	if t.clocksAhead() > 1 {
		status.Details = slices.DeleteFunc(status.Details, isEarlyExpiry)
	}
	isLoss := func(f *pdpb.Finding) bool { return strings.Contains(f.Todo, "check that the last writes") }
	if slices.ContainsFunc(status.Details, isLoss) {
		t.outcome.note(checkWrites)
	}
	status.Details = append(slices.DeleteFunc(status.Details, isLoss), t.leftOutDrivers()...)
	return status, nil
}

func (t *trial) completeStatus() (*pdpb.ClusterStatusResponse, error) {
	ctx, cancel := context.WithTimeout(t.ctx, callTimeout)
	defer cancel()
	return t.load.pd.ClusterStatus(ctx)
}
