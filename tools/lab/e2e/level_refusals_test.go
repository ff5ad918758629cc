package e2e

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
)

// L16: the stored cluster is of release 1.0.0-rc.4, whose level 15 lacks flushes of any size.
func TestEndToEndHealthNamesRefusalsThatWaitForTheRaise(t *testing.T) {
	t.Parallel()
	c := planWithLog(t, 4, "disk")
	c.startStored("1528fa3-disk")
	c.forgetStoredRouters()
	expectText(t, c.ctl("config", "set", "level.raise-after", "off"), "is now off")
	c.ctl("scheduler", "pause", "hot") // The listings make a store hot, and an election would refuse a flush for another reason.

	conn := redistest.Dial(t, c.router.redis)
	expectText(t, conn.Do("select", "9"), "+OK")
	for tag := range 6 {
		expectText(t, conn.Do("eval", "for i = 1, 3000 do redis.call('set', ARGV[1] .. i, 1) end return 1", "0", fmt.Sprintf("{%d}", tag)), ":1")
	}
	for range 7 {
		expectText(t, conn.Do("flushdb"), "needs feature level 16", "miructl cluster level raise")
	}
	var health string
	eventually(t, time.Minute, "the refusals in health", func() error {
		health = miructl(t, "", c.pd.addr, "cluster", "health").out
		if !strings.Contains(health, "flushdb was refused 7 times") {
			return errors.New(health)
		}
		return nil
	})
	expectText(t, health, "run `miructl cluster level raise`, which nothing blocks")
	expectText(t, c.ctl("cluster", "level"), "level 16: ", "level.raise-after is off")

	screen := c.inTerminal("no\n", `miructl cluster level raise; echo "exit code $?"`)
	expectText(t, awaitText(t, screen, "exit code 2"), "The raise is final", "not confirmed")
	expectText(t, c.ctl("cluster", "level"), "feature level 15 ")
	awaitText(t, c.inTerminal("raise\n", "miructl cluster level raise"), "only by restoring a backup")
	c.raiseFeatureLevel()
	expectText(t, conn.Do("dbsize")+conn.Do("flushdb")+conn.Do("dbsize"), ":18000\r\n+OK\r\n:0\r\n")
}
