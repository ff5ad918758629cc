package e2e

import (
	"fmt"
	"os"
	"testing"
	"time"
)

func TestEndToEndTheReportOfLostWritesStays(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	const report = "in generation 2 from index"
	c := startFastCluster(t, 3, 1)
	c.loadNumbered(100)
	c.awaitCaughtUp()
	restartWithoutLogs := func(except *process) {
		killAll(c.stores...)
		for _, s := range c.stores {
			os.RemoveAll(s.logDir)
			if s != except {
				s.start()
			}
		}
	}
	leader := c.stores[c.leadsMost().ID-1]
	restartWithoutLogs(leader)
	c.healthNames("led last")
	c.ctl("shard", "recover", "1", "--commit", "--confirm", "lose writes of shard 1")
	c.healthNames(report)
	leader.start()
	c.awaitReplicated()

	restartWithoutLogs(nil)
	eventually(t, time.Minute, "a second recovery", func() error { return lacksText(fmt.Sprint(c.shardList()[0].Generation), "3") })
	c.healthNames(report)
	c.split(1, time.Minute)
	c.pd.kill()
	c.pd.start()
	c.awaitReplicated()
	c.healthNames(report)
}

func TestEndToEndHealthFailsWhileANewDriverKnowsNoLeader(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, 4)
	killAll(c.pd, c.stores[0], c.stores[1])
	c.pd.start()
	eventually(t, time.Minute, "store 3 to report", func() error {
		s, err := c.status()
		if err == nil && s.StoresUp == 0 {
			err = fmt.Errorf("%+v", s)
		}
		return err
	})
	if got := miructl(t, "", c.pd.addr, "cluster", "health"); got.code != 6 {
		t.Errorf("without a majority: %+v", got)
	}
}
