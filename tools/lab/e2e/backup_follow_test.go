package e2e

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/miruvor/miruvor/internal/testutil/tlstest"
	"github.com/miruvor/miruvor/tools/internal/proc"
)

// followedCluster has a continuous backup.
type followedCluster struct {
	console
	redis    *redis.Client
	location string // with its flags
	follower *process
}

func (c console) newFollower(flags string) *process {
	args := c.words("backup follow --every 300ms --endpoints " + c.router.addr + " " + flags)
	return &process{t: c.t, spec: proc.Spec{Name: "follower", Path: built(c.t, "miructl"), Args: args, Log: c.dir + "/follower.log"}}
}

// followRunbooks undoes a mistake, and then loses the region. The follower is killed on the way.
func (s s3Server) followRunbooks(t *testing.T) {
	const location = "s3://" + s3Bucket + "/continuous"
	authority := tlstest.NewAuthority(t)
	standby, c := startRegion(t, authority), startRegion(t, authority)
	c.location = " " + location + s.flags
	c.write(0, 3000)
	c.protect(standby)
	c.use().expect("cluster status", 0, "newest delta")
	c.write(3000, 3300)
	c.follower.kill()
	c.run("user add ann --role readonly --generate-password")
	c.write(3300, 3600)
	c.follower.start()
	want, before := c.digest(), c.awaitDelta()

	if err := c.redis.FlushAll(t.Context()).Err(); err != nil {
		t.Fatal(err)
	}
	c.awaitDelta()
	restore := "backup restore --at " + before.Add(time.Millisecond).Format(time.RFC3339Nano) + c.location
	c.expect(restore, 1, "--identity")
	c.expect("backup restore --identity @key --dry-run"+c.location, 0, " 0 keys would be written")
	c.run("user remove ann")
	c.expect(restore+" --identity @key --users", 0, "applied: user ann")
	if got := c.digest(); got != want {
		t.Errorf("the restored cluster has %s, want %s", got, want)
	}
	c.expect(restore+" --identity @key --prefix key/1 --to-prefix old/1", 0, "not selected")
	c.expect("kv get old/1", 0, "")
	c.expect(restore+" --identity @key --to-namespace before", 0, "applied: namespace before")

	want = c.digest()
	c.awaitDelta()
	c.follower.stop()
	c.expect("backup ls --verify"+c.location, 0, "verified")
	c.expect(restore+" --identity @key --merge --dry-run", 0, before.Format("15:04:05.000"))
	c.expect("backup forget "+location+"/", 0, "forgotten")

	killAll(c.all()...)
	standby.use().expect("standby promote"+c.source(), 0, "promoted")
	if got := standby.digest(); got != want {
		t.Errorf("the promoted cluster has %s, want %s", got, want)
	}
	standby.expect("user ls", 0, "ann")
	standby.expect("namespace ls", 0, "before")
	standby.run("kv put a 1")
}

// write changes strings, a queue and a stream.
func (c *followedCluster) write(from, to int) {
	ctx := c.t.Context()
	_, err := c.redis.Pipelined(ctx, func(p redis.Pipeliner) error {
		for i := from; i < to; i += 10 {
			p.Set(ctx, fmt.Sprint("key/", i/10), i, time.Duration(i%20)*time.Hour)
			p.Del(ctx, fmt.Sprint("key/", i/20+5))
			p.RPush(ctx, "queue", slices.Repeat([]any{fmt.Sprint("job ", i)}, 10)...)
			p.LPop(ctx, "queue")
			if i%1000 == 100 {
				p.Rename(ctx, "queue", "{queue}paused")
				p.LPop(ctx, "{queue}paused")
				p.Rename(ctx, "{queue}paused", "queue")
			}
			p.XAdd(ctx, &redis.XAddArgs{Stream: "stream", MaxLen: 250, Values: []any{"number", i}})
		}
		return nil
	})
	if err != nil {
		c.t.Fatal(err)
	}
}

// digest sums up all keys with their values and expiries.
func (c *followedCluster) digest() string {
	ctx, sum := c.t.Context(), sha256.New()
	keys, err := c.redis.Keys(ctx, "*").Result()
	if err != nil {
		c.t.Fatal(err)
	}
	slices.Sort(keys)
	for _, key := range keys {
		fmt.Fprintln(sum, key, c.redis.Get(ctx, key).Val(), c.redis.PExpireTime(ctx, key).Val())
	}
	queue, stream := c.redis.LRange(ctx, "queue", 0, -1).Val(), c.redis.XRange(ctx, "stream", "-", "+").Val()
	fmt.Fprintln(sum, queue, stream)
	return fmt.Sprintf("%d keys, %d jobs and %d entries: %x", len(keys), len(queue), len(stream), sum.Sum(nil)[:8])
}

// awaitDelta returns the time of a delta that is newer than the call, and can be restored.
func (c *followedCluster) awaitDelta() (at time.Time) {
	called := time.Now()
	eventually(c.t, time.Minute, "a delta", func() error {
		var listed struct{ Chains []struct{ To time.Time } }
		got := miructl(c.t, "", c.router.addr, c.words("backup ls -o json"+c.location)...)
		if json.Unmarshal([]byte(got.out), &listed) == nil && len(listed.Chains) > 0 {
			at = listed.Chains[len(listed.Chains)-1].To
		}
		if !at.After(called) {
			return fmt.Errorf("%+v", got)
		}
		return nil
	})
	return at
}

// If each lookup of a deleted key stepped over the tombstones behind it, this delta would take 450 million steps.
func TestEndToEndADeltaFollowsAMassDeletion(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	ctl := console{startCluster(t, 1, 1), t.TempDir()}
	ctl.beginLoad(smallInput(t, 30_000)).wait()
	backup := followedCluster{console: ctl, location: " @backup", follower: ctl.newFollower("--every 3s @backup")}
	backup.follower.start()
	backup.awaitDelta()
	// A cut keeps the tombstones from being compacted, as a large delta or a full backup does.
	kv := ctl.open()
	defer kv.Close()
	if _, err := kv.CreateCut(t.Context()); err != nil {
		t.Fatal(err)
	}
	ctl.run("kv del-range --prefix record/ --yes")
	backup.awaitDelta()
	if log := backup.follower.logText(); strings.Count(log, "writing the base") != 1 {
		t.Errorf("want one full backup, and then only deltas:\n%s", log)
	}
}
