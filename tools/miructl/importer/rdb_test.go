package importer

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/shard/rdb"
	"github.com/miruvor/miruvor/tools/internal/clustertest"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
)

var recordRDB = flag.String("record-rdb", "", "save a file of the redis-server in $PATH as testdata/`NAME`.rdb, with what that server holds")

func (s redisServer) save() []byte {
	s.do("save")
	return check[[]byte](s.t)(os.ReadFile(filepath.Join(s.dir, "dump.rdb")))
}

func fileOf(t *testing.T, content []byte, database Database) *RDB {
	path := filepath.Join(t.TempDir(), "dump.rdb")
	os.WriteFile(path, content, 0o600)
	return check[*RDB](t)(OpenRDB(t.Context(), path, nil, database))
}

// describe has a line for each key and each omission.
func (got taken) describe() string {
	lines := slices.Collect(strings.Lines(got.list))
	for key, r := range got.keys {
		lines = append(lines, fmt.Sprintf("%q: %q, expires: %v\n", key, r.Value, !r.Expiry.At.IsZero()))
	}
	for c := range got.collections() {
		lines = append(lines, fmt.Sprintf("%q: %v, expires: %v\n", c.Key, c.Digest, c.ExpiryMs != 0))
	}
	slices.Sort(lines)
	return strings.Join(lines, "")
}

func TestAnRDBFileGivesWhatItsServerGives(t *testing.T) {
	s := startRedis(t, "--databases", "20", "--maxmemory-policy", "allkeys-lfu")
	s.fill()
	expectFilled(t, take(t, fileOf(t, s.save(), Database{}), ""))
	s.do("del", "stream", "empty", "largest")
	s.fillCollections()
	s.do("mset", "__db:1__:k", "reserved", "beyond", 1)
	s.do("move", "beyond", 17)
	file, has, shop := s.save(), func() bool { return true }, keyspace.Namespace{Name: "shop"}
	for prefix, d := range map[string]Database{
		"":      {HasDatabases: has},
		"small": {HasDatabases: has, Into: shop.Database(0)},
		"o":     {HasDatabases: has, Chosen: true, Number: 3, Into: shop.Database(5)},
	} {
		got, want := take(t, fileOf(t, file, d), prefix), take(t, NewRedis(s.plain, d), prefix)
		if got.describe() != want.describe() || !slices.Equal(got.Databases, want.Databases) || got.Keys == 0 {
			t.Errorf("with the prefix %q the file gives %+v, and the server %+v", prefix, got.Summary, want.Summary)
		}
	}
}

func TestTheRDBFilesOfNewerServersAreImported(t *testing.T) {
	if *recordRDB != "" {
		recordFile(t, "testdata/"+*recordRDB)
	}
	for _, name := range []string{"redis-8.8", "valkey-9.1"} {
		got := take(t, check[*RDB](t)(OpenRDB(t.Context(), "testdata/"+name+".rdb", nil, Database{})), "")
		if want := check[[]byte](t)(os.ReadFile("testdata/" + name + ".txt")); got.describe() != string(want) || len(got.warnings) > 0 {
			t.Errorf("%s gives %q and\n%s", name, got.warnings, got.describe())
		}
		if _, found := importInto(t, Target{Cluster: clustertest.New(t)}, got); len(found) > 0 {
			t.Errorf("%s differs in %+v", name, found)
		}
	}
}

// recordFile saves each encoding of each type. The node of a cluster adds records on its slots.
func recordFile(t *testing.T, path string) {
	s := startRedis(t, "--cluster-enabled", "yes", "--maxmemory-policy", "allkeys-lru")
	s.do("cluster", "addslotsrange", 0, 16383)
	waittest.UntilNil(t, "the node serves", func() error { return s.admin.Set(t.Context(), "number", -70000, 0).Err() })
	for command := range strings.SplitSeq(strings.NewReplacer("LONG", strings.Repeat("long", 30), "FAR", "32503680000").Replace(
		"set text LONG exat FAR;rpush list 1 a LONG;sadd numbers 1 70000;sadd set a 1;sadd set2 a LONG;zadd zset 0.1 a -inf b 3 c;zadd zset2 1e300 LONG;"+
			"hset hash a 1;hset hash2 a LONG;hset fields a 1 b 2;hexpireat fields FAR fields 1 a;hset fields2 a LONG b 2;hexpireat fields2 FAR fields 1 b;"+
			"xadd stream 1-1 a 1;xadd stream 2-1 b 2;xadd stream 3-1 a 3;xgroup create stream g 0;xreadgroup group g ann count 2 streams stream >;"+
			"xdel stream 1-1;expireat stream FAR"), ";") {
		s.do(argsOf(command)...)
	}
	s.do("function", "load", "#!lua name=lib\nredis.register_function('f', function() return 1 end)")
	s.admin.Do(t.Context(), argsOf("vadd vectors values 2 1 2 a")...) // only Redis has this module
	os.WriteFile(path+".rdb", s.save(), 0o644)
	os.WriteFile(path+".txt", []byte(take(t, NewRedis(s.plain, Database{}), "").describe()), 0o644)
}

func TestABadRDBFileIsRefusedWithItsCause(t *testing.T) {
	s := startRedis(t, "--appendonly", "yes", "--appendfsync", "no")
	s.do("set", "k", "glob")
	good := s.save()
	aof := func(suffix string) []byte {
		return check[[]byte](t)(os.ReadFile(filepath.Join(s.dir, "appendonlydir", "appendonly.aof."+suffix)))
	}
	for _, bad := range []struct {
		content []byte
		want    string
	}{
		{good[:len(good)-11], "is truncated"},
		{good[:len(good)-4], "is truncated"},
		{bytes.Replace(good, []byte("glob"), []byte("blob"), 1), "has a wrong checksum"},
		{slices.Concat([]byte("REDIS0099"), good[9:]), "has a wrong checksum"},
		{slices.Concat(good, good), "goes on after its end"},
		{[]byte("REDIS0012\x63"), "has a record of the unknown type 99 at byte 9"},
		{[]byte("REDIS0014\x1c\x02a\x1b"), `has the array "a\x1b"`},
		{[]byte("VALKEY080\xf3"), "was saved while slots moved"},
		{[]byte("REDIS0012\x10\x01k\x01x"), "is damaged before byte 14"},
		{[]byte("REDIS0003\x03\x01z\x01\x01m\x01x\xff"), `is damaged, since it has the score "x"`},
		{aof("1.base.rdb"), "is an append-only file"},
		{aof("1.incr.aof"), "is an append-only file"},
		{aof("manifest"), "is an append-only file"},
		{[]byte("\x1f\x8b\x08"), "is truncated"},
		{[]byte("BZh9"), "is compressed with bzip2"},
		{[]byte("key,value\na,1\n"), "is not an RDB file"},
		{nil, "is empty"},
	} {
		expectRefusal(t, fileOf(t, bad.content, Database{}), "dump.rdb "+bad.want)
	}
	if _, err := OpenRDB(t.Context(), s.dir, nil, Database{}); err == nil || !strings.Contains(err.Error(), "is a directory") {
		t.Errorf("a directory: %v", err)
	}
}

func TestWhatHasExpiredInAnRDBFileIsSkipped(t *testing.T) {
	const past, zero, never = "\x01\x00\x00\x00\x00\x00\x00\x00", "\x00\x00\x00\x00\x00\x00\x00\x00", "\xff\xff\xff\xff\xff\xff\xff\xff"
	got := take(t, fileOf(t, []byte("VALKEY080"+"\xfc"+zero+"\x00\x01a\x01v"+"\x00\x01b\x01v"+"\x16\x01c\x01\x01f\x01v"+past+
		"\x16\x01d\x02\x01f\x01v"+past+"\x01g\x01v"+never+"\xff"+zero), Database{}), "")
	if got.Keys != 2 || got.Expired != 2 || got.Expiring != 0 || got.Elements != 1 || !strings.Contains(fmt.Sprint(got.warnings), "no checksum") {
		t.Errorf("%+v, %q", got.Summary, got.warnings)
	}
}

func TestTheKeysThatWouldMeetALimitAreNamed(t *testing.T) {
	s := startRedis(t)
	s.do("setrange", "huge", rdb.MaxFileString, "x")
	// The script starts afresh, because the client sends it again after a timeout.
	s.do("eval", `redis.call('del', 'due\n') for i = 1, 9 do redis.call('rpush', 'due\n', string.rep('j', 2^20)) end
		redis.call('rpush', 'small', 'j') return redis.call('sadd', 'wide', 'a', redis.call('get', 'huge'))`, 0)
	into := Database{Chosen: true, Into: keyspace.Namespace{Name: "shop"}.Database(2)}
	got := take(t, fileOf(t, s.save(), into), "")
	got.expectOmitted(t, map[string]int64{"set with an element or a packed node over 32 MiB": 1})
	want := []bulk.SizedKey{{Namespace: "shop", Database: 2, Key: `due\n`, Type: "list", Bytes: 9<<20 + 4}}
	if live := take(t, NewRedis(s.plain, into), "due"); !slices.Equal(got.Large.Keys, want) || !reflect.DeepEqual(live.Large, got.Large) || got.Keys != 3 {
		t.Errorf("the file gives %+v, and the server %+v", got.Summary, live.Summary)
	}
}

func TestAnInterruptEndsTheReadingOfAnRDBFile(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	file := fileOf(t, []byte("REDIS0003\xff"), Database{})
	defer file.Close()
	if _, err := Take(ctx, file, "", io.Discard, new(atomic.Int64)); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
}
