package e2e

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
)

// L16: the stored cluster is of release 1.0.0-rc.1, whose level 10 lacks large members.
func TestEndToEndHealthNamesRefusalsThatWaitForTheRaise(t *testing.T) {
	t.Parallel()
	c := planWithLog(t, 4, "disk")
	c.startStored("545e38f-disk")
	expectText(t, c.ctl("config", "set", "level.raise-after", "off"), "is now off")

	conn, member := redistest.Dial(t, c.router.redis), strings.Repeat("m", 100_000)
	for range 7 {
		expectText(t, conn.Do("zadd", "jobs", "1", member), "needs feature level 12", "miructl cluster level raise")
		expectText(t, conn.Do("eval", "return redis.call('zadd', KEYS[1], 1, ARGV[1])", "1", "jobs", member), "needs feature level 12")
		conn.Do("multi")
		conn.Do("zadd", "jobs", "1", member)
		expectText(t, conn.Do("exec"), "needs feature level 12")
	}
	var health string
	eventually(t, time.Minute, "the refusals in health", func() error {
		health = miructl(t, "", c.pd.addr, "cluster", "health").out
		if strings.Count(health, "was refused 7 times") != 3 {
			return errors.New(health)
		}
		return nil
	})
	expectText(t, health, "zadd was refused", "eval was refused", "exec was refused", "run `miructl cluster level raise`, which nothing blocks")
	expectText(t, c.ctl("cluster", "level"), "level 12: fields and members above 64 KiB", "level.raise-after is off")

	screen := c.inTerminal("no\n", `miructl cluster level raise; echo "exit code $?"`)
	expectText(t, awaitText(t, screen, "exit code 2"), "The raise is final", "not confirmed")
	expectText(t, c.ctl("cluster", "level"), "feature level 10 ")
	awaitText(t, c.inTerminal("raise\n", "miructl cluster level raise"), "only by restoring a backup")
	c.raiseFeatureLevel()
	expectText(t, conn.Do("zadd", "jobs", "1", member), ":1")
}
