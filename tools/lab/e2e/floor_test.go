package e2e

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/level"
)

// forStoredBelowFloor runs a test on a planned cluster for each stored build below the floor. A short run takes the
// first release with its logs in memory, and one whose logs are on disk and whose roster has a silent router.
func forStoredBelowFloor(t *testing.T, test func(c *cluster, want contents)) {
	t.Parallel()
	for _, build := range storedBuilds(t) {
		t.Run(build, func(t *testing.T) {
			if build != "4484d27-memory" && build != "e8b9238-disk" {
				skipIfShort(t)
			}
			if storedLevel(t, build) >= level.Oldest {
				t.Skip("is not below the floor")
			}
			t.Parallel()
			_, raftLog, _ := strings.Cut(build, "-")
			c := planWithLog(t, 4, raftLog)
			test(c, c.installStored(build))
		})
	}
}

// L21, L22: store 3 has a replica of every shard.
func TestEndToEndStoredDataRisesWithoutOneStore(t *testing.T) {
	forStoredBelowFloor(t, func(c *cluster, want contents) {
		lost := c.stores[2]
		// Unpacked logs are copies (R31a). Without them, two stores could not know what the third has acknowledged.
		for _, s := range c.stores {
			s.spec.Args = append(s.spec.Args, useCopiedLog)
		}
		startEach(slices.DeleteFunc(c.all(), func(p *process) bool { return p == lost }))
		eventuallyReady(c.t, 2*time.Minute, "the router", c.router.ready)
		c.awaitLevel(level.Oldest)
		c.expectSamples(want)
		want = c.addSamples(want, "risen")

		lost.start()
		c.expectRisen(want)
	})
}

// L21, L22: the first kill comes when the placement driver has raised the cluster, and the second when a shard has risen.
func TestEndToEndStoredDataRisesDespiteKills(t *testing.T) {
	forStoredBelowFloor(t, func(c *cluster, want contents) {
		startEach(c.all())
		c.killOnceLogged(clusterRaised, c.pd)
		startEach(c.all())
		c.killOnceLogged(shardRaised, c.stores...)
		startEach(c.all())
		c.expectRisen(want)
	})
}

// What a placement driver and a store log at a raise.
const clusterRaised, shardRaised = "raised the feature level", "shard raised to the floor"

// killOnceLogged kills all processes as soon as one of some has logged a text.
func (c *cluster) killOnceLogged(text string, some ...*process) {
	c.t.Helper()
	awaitAtOnce(c.t, text, func() bool {
		return slices.ContainsFunc(some, func(p *process) bool { return strings.Contains(p.logText(), text) })
	})
	killAll(c.all()...)
}

// awaitAtOnce polls so often that a fault can hit a short step.
func awaitAtOnce(t *testing.T, what string, holds func() bool) {
	t.Helper()
	poll, late := time.Tick(2*time.Millisecond), time.After(2*time.Minute)
	for !holds() {
		select {
		case <-poll:
		case <-late:
			t.Fatalf("waited in vain for %q", what)
		}
	}
}

// expectRisen waits for a started cluster to reach the floor, and compares its replicas.
func (c *cluster) expectRisen(want contents) {
	c.t.Helper()
	c.awaitReplicated()
	c.awaitLevel(level.Oldest)
	c.expectOnEveryReplica(want)
	c.awaitVerdict(0, "good replicas")
}

// L20: expectRemedy starts a stopped process with the new release, in a running cluster that is below the floor.
func (p *process) expectRemedy(newBin string) {
	p.t.Helper()
	p.install(newBin)
	expectText(p.t, p.refuses(time.Minute), level.ErrBelowFloor.Error())
}
