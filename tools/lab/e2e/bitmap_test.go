package e2e

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/redistest"
)

// writeBitmaps extends a string in chunks to 2^32 bits, and edits the bitmap of the round "first".
func (c *cluster) writeBitmaps(round string) {
	c.t.Helper()
	conn := redistest.Dial(c.t, c.router.redis)
	defer conn.Close()
	key := samplePrefix + round + "/sparse"
	expectText(c.t, conn.Do("setrange", key, "70000", strings.Repeat(round, 2000)), ":")
	eventually(c.t, time.Minute, "the router to learn the level", func() error {
		if reply := conn.Do("setbit", key, "4294967295", "1"); reply[0] != ':' {
			return fmt.Errorf("SETBIT replies %q", reply)
		}
		return nil
	})
	expectText(c.t, conn.Do("setrange", samplePrefix+"first/sparse", "5000000", round), ":")
}

func TestEndToEndASparseBitmapIsBackedUpMovedAndSpread(t *testing.T) {
	t.Parallel()
	c := console{startCluster(t, 1, 2, fewReplicas), t.TempDir()}
	say := func(conn *redistest.Conn, line, want string) {
		t.Helper()
		expectText(t, conn.Do(strings.Fields(line)...), want)
	}
	in := func(namespace string) *redistest.Conn {
		c.run("user add " + namespace + " --namespace " + namespace + " --role readwrite --no-password")
		token, conn := c.save("token", "token create "+namespace+" app"), redistest.Dial(t, c.router.redis)
		say(conn, "auth "+token, "OK")
		return conn
	}
	expectBitmap := func(conn *redistest.Conn) {
		t.Helper()
		say(conn, "strlen seen", ":536870912\r")
		say(conn, "bitfield_ro seen get u1 4294967295 get u1 40000000 get u1 40000001 get u8 80", ":1\r\n:0\r\n:1\r\n:120\r")
		say(conn, "bitcount seen", ":80002\r")
		say(conn, "expiretime seen", ":4000000000\r")
	}
	c.run("namespace create shop", "namespace create live", "namespace create file")
	shop := in("shop")
	say(shop, "set seen "+strings.Repeat("x", 20_000)+" exat 4000000000", "OK")
	say(shop, "setbit seen 40000000 1", ":0")

	backup := followedCluster{console: c, location: " @chain", follower: c.newFollower("@chain")}
	backup.follower.start()
	backup.awaitDelta()
	say(shop, "bitfield seen set u2 40000000 1", ":2")
	say(shop, "setbit seen 4294967295 1", ":0")
	backup.awaitDelta()
	backup.follower.stop()
	c.run("backup restore @chain --namespace shop --to-namespace restored")
	expectBitmap(in("restored"))

	c.run("namespace spread shop --yes")
	expectBitmap(shop)
	say(shop, "get seen", "too long to be read whole")
	c.expect("kv scan --namespace shop", 1, "seen (bitmap)")

	server := redistest.Redis(t, "--dir", c.dir, "--rdbchecksum", "no")
	c.run("export redis " + server + " --namespace shop")
	theirs := redistest.Dial(t, server)
	expectBitmap(theirs)
	say(theirs, "save", "OK")
	for namespace, source := range map[string]string{"live": "redis " + server, "file": "redis --rdb " + filepath.Join(c.dir, "dump.rdb")} {
		c.expect("import "+source+" --namespace "+namespace, 0, " 0 differences")
		expectBitmap(in(namespace))
	}
}
