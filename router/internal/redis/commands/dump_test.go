package commands_test

import (
	"encoding/binary"
	"hash/crc64"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/testutil/slowtest"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/write"
)

// sealed adds a version and a valid checksum.
func sealed(body string) string {
	b := []byte(body + "\x0c\x00")
	return string(binary.LittleEndian.AppendUint64(b, ^crc64.Update(^uint64(0), crc64.MakeTable(0x95ac9329ac4bc9b5), b)))
}

func rdbLength(n int) string { return string(binary.BigEndian.AppendUint32([]byte{0x80}, uint32(n))) }

// compressedRun is a string of about so many bytes in LZF.
func compressedRun(bytes int) string {
	n := bytes / 264
	return "\xc3" + rdbLength(2+3*n) + rdbLength(1+264*n) + "\x00v" + strings.Repeat("\xe0\xff\x00", n)
}

// expiringHash has the field a, which expires, and b, which does not.
func expiringHash(at time.Time) string {
	return sealed(string(binary.LittleEndian.AppendUint64([]byte{24}, uint64(at.UnixMilli()))) + "\x02\x01\x01a\x011\x00\x01b\x012")
}

func TestDumpWritesTheOldestFormatThatHoldsTheValue(t *testing.T) {
	versions := map[string]byte{
		"stream": 9, "stream of nodes": 9, "empty stream": 10, "trimmed stream": 10, "groups": 10, "idle consumer": 11, "expiries": 12, "small expiries": 12,
		"two trailers": 14,
	}
	c := resptest.Dial(t, resptest.NewStore(), nil)
	for name, sample := range dumpSamples() {
		fill(t, c, sample)
		payload := dumpOf(t, c, "k")
		if got, want := versionOf(payload), max(6, versions[name]); got != want {
			t.Errorf("%s has version %d, want %d", name, got, want)
		}
		expectReply(t, c, "+OK", "restore-asking", "restored", "0", payload)
		expectContent(t, c, "restored", "k")
	}
}

func TestDumpAndRestoreWorkInScriptsTransactionsAndDatabases(t *testing.T) {
	m := resptest.NewStore()
	c := resptest.Dial(t, m, resptest.InShop)
	resptest.Exchange(t, c, "dump a; select 2; rpush a "+resptest.Numbered("e", 5000), "$-1 +OK :5000")
	expectReply(t, c, ":5001", "eval", `redis.call('rpush', 'a', '')
		redis.call('restore', 'b', 3600000, redis.call('dump', 'a'))
		return redis.call('llen', 'b')`, "0")
	payload := dumpOf(t, c, "b")
	resptest.Exchange(t, c, "persist b; select 0; multi", ":1 +OK +OK")
	c.Do("restore", "b", "0", payload)
	c.Do("restore", "b", "0", payload)
	resptest.Exchange(t, c, "lpop b; exec; llen b", "+QUEUED *3 +OK -BUSYKEY e0 :5000")
	resptest.Exchange(t, resptest.Dial(t, m, nil), "dump b", "$-1")
	if err := m.Data.Check(); err != nil {
		t.Error(err)
	}
}

func TestARefusedRestoreWritesNothing(t *testing.T) {
	slowtest.Skip(t)
	c := resptest.Dial(t, resptest.NewStore(), nil)
	resptest.Run(c, "rpush k "+resptest.Numbered("e", 5000)+" e0")
	list := dumpOf(t, c, "k")
	resptest.Run(c, "set k old")
	var members strings.Builder // They fill the first piece, so that a later one is refused.
	for member := range strings.FieldsSeq(resptest.Numbered("m", 3000)) {
		members.WriteString(rdbLength(len(member)) + member + "\x011")
	}
	for _, bad := range []struct{ body, reply, exec string }{
		{"\x02" + list[1:len(list)-10], "-ERR a field or member occurs twice", "*2 -ERR :1"},
		{"\x03" + rdbLength(3001) + members.String() + "\x02m0\x011", `-ERR the member "m0" occurs twice`, "*2 -ERR :1"},
		{list[:len(list)-11], "-ERR Bad data format", "*2 -ERR :1"},
		{"\x01\x00", "-ERR Bad data format", "*2 -ERR :1"},
		{"\x07module", "-ERR Bad data format: the value of a module", "*2 -ERR :1"},
		{"\x02\x01" + compressedRun(5<<20), "-ERR a field, member or name has", "-EXECABORT"},
		{"\x01\x1b" + strings.Repeat(compressedRun(3<<20), 27), "-ERR the value is too large for RESTORE", "-EXECABORT"},
	} {
		expectReply(t, c, bad.reply, "restore", "k", "0", sealed(bad.body), "replace")
		expectReply(t, c, "$3\r\nold", "eval", "redis.pcall('restore', 'k', 0, ARGV[1], 'replace') return redis.call('get', 'k')", "0", sealed(bad.body))
		c.Do("multi")
		c.Do("restore", "k", "0", sealed(bad.body), "replace")
		resptest.Exchange(t, c, "incr n; exec; get k; set n 0", "+QUEUED "+bad.exec+" old +OK")
	}
}

func TestDumpWritesOnlyWhatRestoreHasTheMemoryFor(t *testing.T) {
	m := resptest.NewStore()
	c := resptest.Dial(t, m, func(c *resp.Config) { c.MaxHeldBytes = 70 << 20 })
	fillList(t, c, "large")
	expectReply(t, c, "+OK", "restore", "copy", "0", dumpOf(t, c, "large"))
	resptest.Exchange(t, c, "llen copy; rpush large "+strings.Repeat("v", 1e6), ":10 :11")
	expectReply(t, c, "-ERR the value is too large for DUMP", "dump", "large")
}

func TestDumpRefusesACollectionThatIsLoadedInPart(t *testing.T) {
	m := resptest.NewStore()
	load := collection.LoadOp(collection.AppendPiece(nil, &collection.Piece{Type: collection.List, Elements: []collection.Element{{nil}}}))
	m.Do(write.OpWrite([]byte("k"), collection.AppendOp(nil, &load), 0))
	expectReply(t, resptest.Dial(t, m, nil), "-"+collection.LoadingText, "dump", "k")
}

func TestRestoreChargesWhatAPayloadExpandsTo(t *testing.T) {
	c := resptest.Dial(t, resptest.NewStore(), func(c *resp.Config) { c.MaxHeldBytes = 16 << 20 })
	if reply := c.Do("restore", "k", "0", sealed("\x00"+compressedRun(20<<20))); !strings.Contains(reply, "--redis-max-held-bytes") {
		t.Errorf("got %s", reply)
	}
	for range 10 { // Together they exceed the budget, unless each releases its part.
		expectReply(t, c, "+OK", "restore", "k", "0", sealed("\x00"+compressedRun(2<<20)), "replace")
	}
}

func TestDumpAndRestoreCheckPermissionsAndQuotas(t *testing.T) {
	g := resptest.GuardWith(&pdpb.Grant{Prefix: []byte("r"), Read: true}, &pdpb.Grant{Prefix: []byte("w"), Write: true})
	c := resptest.Dial(t, resptest.NewStore(), func(c *resp.Config) { c.Guard = g })
	for _, payload := range []string{sealed("\x00\x01v"), expiringHash(time.UnixMilli(1))} {
		expectReply(t, c, "-NOPERM", "restore", "r", "0", payload, "replace")
		expectReply(t, c, "+OK", "restore", "w", "3600000", payload, "replace")
	}
	resptest.Exchange(t, c, "dump r; dump w; "+resptest.CallArgs+"dump w", "$-1 -NOPERM -NOPERM")

	g = resptest.CountingGuard(t)
	c = resptest.Dial(t, resptest.NewStore(), func(c *resp.Config) { c.Guard = g })
	resptest.Limit(t, g, &pdpb.Quota{Keys: 10})
	for _, body := range []string{"\x00\x01v", "\x01\x01\x01v"} {
		expectReply(t, c, "-OOM", "restore", "k", "0", sealed(body))
	}
}

func TestRestoreDropsFieldsThatHaveExpiredByTheShardsClock(t *testing.T) {
	const script = "redis.call('restore', 'k', 0, ARGV[1]) return redis.call('hlen', 'k')"
	for _, skew := range []time.Duration{0, -2 * time.Hour, 2 * time.Hour} {
		for ttl, want := range map[time.Duration]string{-time.Hour: ":1", time.Hour: ":2"} {
			m := resptest.NewStore()
			m.Skew = skew
			c := resptest.Dial(t, m, nil)
			expectReply(t, c, want, "eval", script, "0", expiringHash(time.Now().Add(skew+ttl)))
			expectReply(t, c, want, "hlen", "k")
		}
	}
}
