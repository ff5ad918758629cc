package exporter

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/internal/clustertest"
	"github.com/miruvor/miruvor/tools/miructl/importer"
)

// longList is the length of a list that takes several pieces and batches.
const longList = 5000

// scene exports the root of a cluster into a real Redis.
type scene struct {
	*testing.T
	cluster clustertest.Cluster
	source  Source
	redis   *redis.Client
	target  *Target
}

func newScene(t *testing.T, flags ...string) *scene {
	t.Parallel()
	connection := importer.Connection{Addrs: []string{redistest.Redis(t, flags...)}, Timeout: time.Minute}
	s := &scene{T: t, cluster: clustertest.New(t), redis: redis.NewClient(connection.RedisOptions())}
	t.Cleanup(func() { s.redis.Close() })
	s.source.Cluster = s.cluster
	var err error
	s.target, err = Inspect(t.Context(), connection)
	s.check(err)
	return s
}

func (s *scene) check(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *scene) equal(got, want any) {
	s.Helper()
	if fmt.Sprint(got) != fmt.Sprint(want) {
		s.Fatalf("got %v, want %v", got, want)
	}
}

// do returns the last reply.
func (s *scene) do(server *redis.Client, lines ...string) (reply any) {
	s.Helper()
	for _, line := range lines {
		var args []any
		for word := range strings.FieldsSeq(line) {
			args = append(args, word)
		}
		cmd := server.Do(s.Context(), args...)
		s.check(cmd.Err())
		reply = cmd.Val()
	}
	return reply
}

func (s *scene) addLongList() {
	s.do(s.cluster.Redis, "rpush list"+strings.Repeat(" "+strings.Repeat("v", 500), longList))
}

func (s *scene) take() (_ *Dataset, omitted string) {
	s.Helper()
	var list strings.Builder
	dataset, err := Take(s.Context(), s.source, s.target, &list, new(atomic.Int64))
	s.check(err)
	s.Cleanup(dataset.Close)
	return dataset, list.String()
}

func (s *scene) write(dataset *Dataset, overwrite bool) Outcome {
	s.Helper()
	outcome, err := s.target.Write(s.Context(), dataset, overwrite, new(atomic.Int64))
	s.check(err)
	return outcome
}

func TestExistingKeysAreReplacedOnlyOnRequest(t *testing.T) {
	s := newScene(t)
	s.addLongList()
	s.do(s.cluster.Redis, "mset new 1 string ours", "sadd set ours")
	s.do(s.redis, "mset string theirs list theirs other theirs", "sadd set theirs", "expire set 3600")
	dataset, _ := s.take()
	s.equal(errors.Is(s.target.CheckEmpty(t.Context(), dataset), ErrNotEmpty), true)

	s.equal(s.write(dataset, false), Outcome{Written: 1, Kept: 3})
	s.equal(s.do(s.redis, "mget string list"), "[theirs theirs]")
	s.equal(s.do(s.redis, "smembers set"), "[theirs]")
	s.equal(s.do(s.redis, "dbsize"), 5)

	s.equal(s.write(dataset, true), Outcome{Written: 4})
	s.equal(s.do(s.redis, "mget string other"), "[ours theirs]")
	s.equal(s.do(s.redis, "smembers set"), "[ours]")
	s.equal(s.do(s.redis, "ttl set"), -1)
}

// hookedContext runs a function whenever the writer checks for an interruption, as it does before each batch.
type hookedContext struct {
	context.Context
	hook func()
}

func (c hookedContext) Err() error {
	c.hook()
	return c.Context.Err()
}

func TestADisturbedExportShowsNoPartOfAKeyAndCanBeRepeated(t *testing.T) {
	for _, c := range []struct {
		says     string
		commands []string
		left     int // temporary keys
	}{
		{"canceled", nil, 0},
		{"no answer", []string{"client kill type normal"}, 2},
		{"was flushed", []string{"flushall"}, 0},
		{"another export", []string{"set " + ownerKey + " other"}, 1},
		{"it is full", []string{"config set maxmemory 1"}, 0},
		{"has evicted", []string{"config set maxmemory-policy allkeys-lru maxmemory-eviction-tenacity 100 maxmemory 1", "config set maxmemory 0"}, 0},
	} {
		t.Run(c.says, func(t *testing.T) {
			s := newScene(t)
			s.addLongList()
			dataset, _ := s.take()
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			disturb := cancel
			if c.commands != nil {
				disturb = sync.OnceFunc(func() { s.do(s.redis, c.commands...) })
			}
			var done atomic.Int64
			_, err := s.target.Write(hookedContext{ctx, func() {
				if done.Load() > longList/2 {
					disturb()
				}
			}}, dataset, false, &done)
			if !strings.Contains(fmt.Sprint(err), c.says) {
				t.Fatalf("the export ended with %v", err)
			}
			s.equal(s.do(s.redis, "config set maxmemory 0", "dbsize"), c.left)
			s.check(s.target.CheckEmpty(t.Context(), dataset))

			s.equal(s.write(dataset, false), Outcome{Written: 1})
			s.equal(s.do(s.redis, "keys *"), "[list]")
			s.equal(s.do(s.redis, "llen list"), longList)
		})
	}
}

func TestAnExportStopsBeforeTheTargetEvicts(t *testing.T) {
	s := newScene(t, "--maxmemory", "8mb", "--maxmemory-policy", "allkeys-lru")
	for i := range 40 {
		s.do(s.cluster.Redis, fmt.Sprintf("setrange page%d 200000 x", i))
	}
	dataset, _ := s.take()
	outcome, err := s.target.Write(t.Context(), dataset, false, new(atomic.Int64))
	if !strings.Contains(fmt.Sprint(err), "would evict") || outcome.Written == 0 {
		t.Fatalf("%+v, %v", outcome, err)
	}
	s.equal(s.do(s.redis, "dbsize"), outcome.Written)
}

func TestWhatTheTargetCannotHoldIsNamedAndLeftOut(t *testing.T) {
	s := newScene(t, "--databases", "2")
	s.target.hasFieldExpiry = false
	s.do(s.cluster.Redis, "hset codes f v", "hexpire codes 3600 fields 1 f", "mset plain 1 "+ownerKey+" 1")
	_, err := s.cluster.Put(t.Context(), keyspace.Keyspace{DB: 2}.Key([]byte("far")), nil)
	s.check(err)
	_, err = s.cluster.Load(t.Context(), []byte("half"), client.Piece{Type: client.TypeList, Elements: []client.Element{{[]byte("v")}}})
	s.check(err)
	dataset, omitted := s.take()
	s.equal(omitted, "key beyond the target's setting `databases` in database 2\tfar\n"+
		"temporary key of an export\t"+ownerKey+"\n"+
		"hash with expiring fields (needs Redis 7.4 or Valkey 9)\tcodes\n"+
		"collection that a restore or an import has loaded only in part\thalf\n")
	s.equal(s.write(dataset, false), Outcome{Written: 1})
	s.equal(s.do(s.redis, "keys *"), "[plain]")
}

// busyCluster runs a function between the first two pieces of each dump.
type busyCluster struct {
	clustertest.Cluster
	write func()
}

func (c busyCluster) Dump(ctx context.Context, key []byte, from client.Source) iter.Seq2[client.Piece, error] {
	return func(yield func(client.Piece, error) bool) {
		for p, err := range c.Cluster.Dump(ctx, key, from) {
			if !yield(p, err) {
				return
			}
			if p.Offset == 0 {
				c.write()
			}
		}
	}
}

func TestACollectionThatIsWrittenWhileItIsReadIsReadAgain(t *testing.T) {
	s := newScene(t)
	s.addLongList()
	s.source.Cluster = busyCluster{s.cluster, func() { s.do(s.cluster.Redis, "lpush list new") }}
	_, omitted := s.take()
	s.equal(omitted, "collection that is written faster than it can be read\tlist\n")

	for _, step := range [][2]string{{"lpush list newest", "lindex list 0"}, {"set list newest", "get list"}} {
		s.source.Cluster = busyCluster{s.cluster, sync.OnceFunc(func() { s.do(s.cluster.Redis, step[0]) })}
		dataset, _ := s.take()
		s.write(dataset, true)
		s.equal(s.do(s.redis, step[1]), "newest")
	}
}

// agedCluster dumps hashes as if all fields but "last" expired right afterwards.
type agedCluster struct{ clustertest.Cluster }

func (c agedCluster) Dump(ctx context.Context, key []byte, from client.Source) iter.Seq2[client.Piece, error] {
	return func(yield func(client.Piece, error) bool) {
		for p, err := range c.Cluster.Dump(ctx, key, from) {
			for i, e := range p.Elements {
				if string(e[0]) != "last" {
					p.Elements[i] = client.Element{e[0], e[1], []byte("1")}
				}
			}
			if !yield(p, err) {
				return
			}
		}
	}
}

func TestFieldsMayExpireWhileTheirHashIsWritten(t *testing.T) {
	s := newScene(t)
	if !s.target.hasFieldExpiry {
		t.Skip(redistest.NeedsNewer)
	}
	fullPiece := strings.Repeat("v", 1<<20)
	s.do(s.cluster.Redis, "hset gone f "+fullPiece, "hset stays f "+fullPiece+" last 1", "expireat stays 9000000000")
	s.source.Cluster = agedCluster{s.cluster}
	dataset, _ := s.take()
	s.equal(s.write(dataset, false), Outcome{Written: 1, ExpiredSince: 1})
	s.equal(s.do(s.redis, "hkeys stays"), "[last]")
	s.equal(s.do(s.redis, "expiretime stays"), "9000000000")
}

func TestKeysThatChangeAfterTheyWereReadAreCounted(t *testing.T) {
	s := newScene(t)
	s.do(s.cluster.Redis, "mset deleted 1 same 1", "sadd grown a", "set brief 1 px 3000")
	dataset, _ := s.take()
	s.do(s.cluster.Redis, "mset added 1 zoo 1", "del deleted brief", "sadd grown b")
	found, err := dataset.Changes(t.Context(), new(atomic.Int64))
	s.check(err)
	s.equal(found, Changes{4, []string{"added in database 0", "deleted in database 0", "grown in database 0"}})
}

func TestAHashWithAnExpiringFieldIsJudgedByItsOtherFields(t *testing.T) {
	s := newScene(t)
	for _, key := range []string{"changed", "deleted", "same"} {
		s.do(s.cluster.Redis, "hset "+key+" brief 1 last 1", "hexpire "+key+" 4 fields 1 brief")
	}
	s.do(s.cluster.Redis, "hset emptied brief 1", "hexpire emptied 4 fields 1 brief")
	dataset, _ := s.take()
	s.do(s.cluster.Redis, "hset changed last 2", "del deleted emptied", "hdel same brief")
	found, err := dataset.Changes(t.Context(), new(atomic.Int64))
	s.check(err)
	s.equal(found, Changes{2, []string{"changed in database 0", "deleted in database 0"}})
}

func TestAServerThatCannotTakeAnExportIsRefused(t *testing.T) {
	router := importer.Connection{Addrs: []string{clustertest.New(t).Redis.Options().Addr}, Timeout: time.Minute}
	if _, err := Inspect(t.Context(), router); !strings.Contains(fmt.Sprint(err), "a router of Miruvor") {
		t.Errorf("a router: %v", err)
	}
	now := time.Unix(100, 0)
	for says, info := range map[string]serverInfo{
		"a Sentinel":    {"server_mode": "sentinel"},
		"Redis Cluster": {"cluster_enabled": "1"},
		"a replica":     {"role": "slave"},
		"7.0 or newer":  {"redis_version": "6.2.14"},
		"is 10s off":    {"server_time_usec": "90000000"},
		"is 20s off":    {"server_time_usec": "120000000"},
	} {
		if err := errors.Join(info.checkKind(), info.checkClock(now, now)); !strings.Contains(fmt.Sprint(err), says) {
			t.Errorf("%v: %v", info, err)
		}
	}
}
