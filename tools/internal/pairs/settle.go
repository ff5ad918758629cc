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

// The method "whole" checks that the cluster has fully recovered. It returns an error if the cluster is unhealthy, or
// if a shard's replicas differ or are corrupt. Otherwise it records the number of lost writes in t.outcome.
func (t *trial) whole() error {
	verify := func() error { return t.miructl("cluster", "verify") }
	for _, check := range []func() error{t.serves, verify, t.serves} {
		if err := check(); err != nil {
			return err
		}
	}
	lost, err := t.load.unserved()
	t.outcome.Lost = len(lost)
	return err
}

// The method "serves" checks three things: the cluster reports itself healthy, every shard has three replicas, and
// every shard accepts a write.
func (t *trial) serves() error {
	status, err := t.status()
	if err != nil {
		return err
	}
	if health := adminview.HealthOf(status); health.Health != adminview.Healthy {
		text := "health says " + health.Title()
		for _, f := range health.Findings {
			text += fmt.Sprintf("\n\t%s => %s", f.What, f.Todo)
		}
		return errors.New(text)
	}
	if _, err := t.load.shards(); err != nil {
		return err
	}
	for _, route := range t.load.knownRoutes() {
		if len(route.Peers) != Stores {
			return fmt.Errorf("health says healthy, and shard %d has %d replicas", route.Shard, len(route.Peers))
		}
	}
	return t.load.writeToEveryShard(valueBytes)
}

// status returns the cluster's status. It removes any warning that writes may have been lost, and records that
// warning in t.outcome instead. The warning lasts a day, so the cluster would otherwise never look healthy again
// during the test.
func (t *trial) status() (*pdpb.ClusterStatusResponse, error) {
	ctx, cancel := context.WithTimeout(t.ctx, callTimeout)
	defer cancel()
	status, err := t.load.pd.ClusterStatus(ctx)
	if err != nil {
		return nil, err
	}
	isLoss := func(f *pdpb.Finding) bool { return strings.Contains(f.Todo, "check that the last writes") }
	if slices.ContainsFunc(status.Details, isLoss) {
		t.outcome.note(checkWrites)
	}
	status.Details = slices.DeleteFunc(status.Details, isLoss)
	return status, nil
}
