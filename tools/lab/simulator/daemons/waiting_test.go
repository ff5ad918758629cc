package daemons

import (
	"fmt"
	"io"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
)

func TestAWaitingCommandOutlastsABriefOutageOfTheDriver(t *testing.T) {
	t.Setenv("MIRUVOR_PROFILE", os.DevNull)
	waittest.InVirtualTime(t, func(t *testing.T) {
		time.Sleep(30 * 365 * 24 * time.Hour)         // a bubble begins in 2000, before the epoch of versions
		t.Cleanup(func() { time.Sleep(time.Minute) }) // in virtual time, until the last timeouts have ended
		c := startCluster(t, NewSite(io.Discard), layout{stores: 4, shards: 2})
		c.must(c.miructl(t.Context(), "halt"))
		c.must(c.miructl(t.Context(), "store drain 1"))
		patient, hasty := c.begin("op watch"), c.begin("op watch --timeout 3s")
		time.Sleep(time.Second) // in virtual time, until both wait
		c.kill([]*machine{c.driver})
		if err := <-hasty; !strings.Contains(fmt.Sprint(err), "exit code 5") {
			t.Errorf("beyond its bound: %v", err)
		}
		time.Sleep(15 * time.Second) // in virtual time, beyond the timeout of a call
		c.must(c.driver.Start(false))
		c.await(time.Second, func() error { return c.miructl(t.Context(), "unhalt") })
		c.must(<-patient)
	})
}
