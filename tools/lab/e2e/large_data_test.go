package e2e

import (
	"crypto/sha256"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/miruvor/miruvor/tools/internal/proc"
)

// writeLargeData edits a chunked string, adds a large member, and appends 9 MB to a list, in one commit of several pieces.
const writeLargeData = `local round = tonumber(ARGV[1])
redis.call('setbit', '{t}bits', 16000000 - round * 100000, 1)
redis.call('zadd', '{t}set', 0, string.rep('m', 1000000) .. round)
for i = 1, 90 do redis.call('rpush', '{t}list', string.rep('e', 100000) .. round .. ':' .. i) end
return redis.call('bitcount', '{t}bits')`

func TestEndToEndLargeDataOutlastsASplitAndAPowerFailureAndReachesAStandby(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := followedCluster{console: console{startCluster(t, 3, 1), t.TempDir()}, location: " @backup"}
	c.follower = c.newFollower("@backup")
	c.follower.start()
	c.follower.awaitLogText(" is complete: ")
	standby := planCluster(t, 1, 2)
	standby.pd.spec.Args = append(standby.pd.spec.Args, "--raft-log=disk")
	standby.stores[0].logBesideData()
	standby.begin()
	args := c.words("standby follow @backup --endpoints " + standby.router.addr)
	(&process{t: t, spec: proc.Spec{Name: "standby", Path: built(t, "miructl"), Args: args, Log: c.dir + "/standby.log"}}).start()
	r := redis.NewClient(&redis.Options{Addr: c.router.redis, ReadTimeout: 2 * time.Minute, MaxRetries: -1})
	defer r.Close()

	split := func() { c.split(c.shardList()[0].ID, 2*time.Minute) }
	powerFailure := func() {
		c.loseAllLogs()
		startEach(c.stores)
	}
	var want string
	for round, fault := range []func(){split, powerFailure, func() {}} {
		if bits, err := r.Eval(t.Context(), writeLargeData, []string{"{t}list"}, round).Int(); bits != round+1 {
			t.Fatalf("round %d leaves %d bits: %v", round, bits, err)
		}
		want = c.digestOfLargeData()
		fault()
		c.awaitReplicated()
		expectText(t, c.digestOfLargeData(), want)
		c.awaitDelta()
		eventually(t, 3*time.Minute, "the standby", func() error { return lacksText(standby.digestOfLargeData(), want) })
	}
	c.run("cluster verify")
	restored := console{startCluster(t, 1, 2), c.dir}
	restored.run("backup restore @backup")
	expectText(t, restored.digestOfLargeData(), want)
}

func (c *cluster) digestOfLargeData() string {
	r := redis.NewClient(&redis.Options{Addr: c.router.redis, ReadTimeout: 2 * time.Minute})
	defer r.Close()
	var digest strings.Builder
	for _, read := range [][]any{{"getrange", "{t}bits", 0, -1}, {"zrange", "{t}set", 0, -1}, {"lrange", "{t}list", 0, -1}} {
		var reply any
		eventually(c.t, 2*time.Minute, fmt.Sprint(read), func() (err error) {
			reply, err = r.Do(c.t.Context(), read...).Result()
			return err
		})
		fmt.Fprintf(&digest, "%s %.8x\n", read[1], sha256.Sum256(fmt.Append(nil, reply)))
	}
	return digest.String()
}
