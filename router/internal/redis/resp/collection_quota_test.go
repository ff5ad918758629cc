package resp_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/redis/resp"
	"github.com/miruvor/miruvor/router/internal/redis/resp/resptest"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// quotaScene is a server whose counts always find ten keys of ten bytes.
type quotaScene struct {
	*blockScene
	guard *guard.Guard
}

func newQuotaScene(t *testing.T) *quotaScene {
	g := resptest.CountingGuard(t)
	return &quotaScene{newBlockScene(t, func(c *resp.Config) { c.Guard = g }), g}
}

func (s *quotaScene) limit(q *pdpb.Quota) { resptest.Limit(s.t, s.guard, q) }

const (
	quotaData = "flushall; set s 1; hset h f 1; rpush l a b; rpush l2 c; sadd e a b; sadd e2 b; zadd z 1 a 2 b; pfadd p a; " +
		"xadd x 1 f v; xadd x 2 f v; xgroup create x g 0; xreadgroup group g c count 1 streams x >"

	payloadOfAString = "\x00\x01\x76\x06\x00\x07\xe5\xa6\x32\xec\x6d\xb6\x5d"

	refusedAtQuota = "append s x; bitfield s set u8 0 1; bitop not n s; copy s n; decr s; decrby s 1; getset s 2; incr s; incrby s 1; " +
		"incrbyfloat s 1; mset n 1; msetnx n 1; psetex n 1000 1; set s 2; setbit s 0 1; setex n 1 1; setnx n 1; setrange s 0 x; pfadd p b; " +
		"pfmerge n p; sort l alpha store n; hincrby h f 1; hincrbyfloat h f 1; hmset h g 1; hset h g 1; hsetnx h g 1; linsert l before a x; " +
		"lpush l x; lpushx l x; lset l 0 x; rpush l x; rpushx l x; sadd e x; sdiffstore n e e2; sinterstore n e e2; sunionstore n e e2; " +
		"zadd z 1 x; zdiffstore n 1 z; zincrby z 1 a; zinterstore n 1 z; zrangestore n z 0 -1; zunionstore n 1 z; xadd x * f v; " +
		"restore n 0 " + payloadOfAString + "; restore-asking n 0 " + payloadOfAString + "; msetex 1 n 1 ex 9; geoadd z 1 1 x; " +
		"georadius z -180 -85 99 km store n; georadiusbymember z a 1 km storedist n; geosearchstore n z frommember a byradius 1 km; " +
		"xgroup create x n 0; xgroup createconsumer x g n; hsetex h fields 1 g 1; hsetex h ex 9 fields 1 g 1; hsetex h fxx keepttl fields 1 f 2"

	allowedAtQuota = "del s; delex s; delifeq s 1; unlink s; getdel s; getex s ex 9; expire s 9; expireat s 9; pexpire s 9; pexpireat s 9; persist s; " +
		"rename l n; move l 1; renamenx s n; hdel h f; lpop l; rpop l; blpop l 0; brpop l 0; lmpop 1 l left; blmpop 0 1 l left; lrem l 0 a; ltrim l 0 0; " +
		"lmove l l2 left left; blmove l n left left 0; rpoplpush l n; brpoplpush l l2 0; smove e e2 a; spop e2; srem e a; zpopmin z; zpopmax z; " +
		"bzpopmin z 0; bzpopmax z 0; zmpop 1 z min; bzmpop 0 1 z min; zrem z a; zremrangebylex z - +; zremrangebyrank z 0 0; " +
		"zremrangebyscore z 0 1; xack x g 1; xdel x 1; xtrim x maxlen 0; xsetid x 9; xreadgroup group g n streams x >; xclaim x g n 0 1; " +
		"xautoclaim x g n 0 0; xgroup setid x g 0; xgroup delconsumer x g c; xgroup destroy x g; hpersist h fields 1 f; " +
		"hgetdel h fields 1 f; hgetex h ex 9 fields 1 f; hgetex h persist fields 1 f; georadiusbymember z a 1 km; " +
		"hexpire h 9 fields 1 f; hpexpire h 9000 fields 1 f; hexpireat h 9000000000 fields 1 f; hpexpireat h 9000000000000 fields 1 f"
)

func TestAtAQuotaEachCommandIsRefusedOrRepliesAsWithoutOne(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		for _, row := range resp.RowsWithKeys() {
			if row.Writes && !strings.Contains("; "+refusedAtQuota+"; "+allowedAtQuota, "; "+strings.ReplaceAll(row.Name, "|", " ")+" ") {
				t.Errorf("decide whether %s is refused at a quota", row.Name)
			}
		}
		s := newQuotaScene(t)
		for _, q := range []*pdpb.Quota{{Keys: 10}, {StorageBytes: 100}} {
			s.limit(nil)
			resptest.Run(s.other, quotaData)
			s.limit(q)
			for command := range strings.SplitSeq(refusedAtQuota, "; ") {
				for _, form := range []string{command, resptest.CallArgs + command} {
					if got := resptest.Run(s.other, form); !strings.HasPrefix(got, "-OOM") {
						t.Errorf("%v, %s: %q", q, form, got)
					}
				}
			}
		}
		for command := range strings.SplitSeq(allowedAtQuota, "; ") {
			for _, form := range []string{command, "multi; " + command + "; exec"} {
				var replies []string
				for _, q := range []*pdpb.Quota{nil, {Keys: 10, StorageBytes: 100}} {
					s.limit(nil)
					resptest.Run(s.other, quotaData)
					s.limit(q)
					replies = append(replies, resptest.Run(s.other, form))
				}
				if replies[0] != replies[1] || replies[0][0] == '-' {
					t.Errorf("%s: %q", form, replies)
				}
			}
		}
	})
}

func TestAtAQuotaALargeGroupGetsNoNewConsumer(t *testing.T) {
	s := newQuotaScene(t)
	resptest.Run(s.other, quotaData)
	s.limit(&pdpb.Quota{Keys: 10})
	for i := range 200 {
		resptest.Run(s.other, fmt.Sprintf("xreadgroup group g worker%d streams x 0", i))
	}
	for _, command := range []string{"xreadgroup group g n streams x >", "xreadgroup group g n streams x x 0 0", "xclaim x g n 0 1", "xautoclaim x g n 0 0"} {
		for _, form := range []string{command, resptest.CallArgs + command, "multi; " + command + "; exec"} {
			if got := resptest.Run(s.other, form); !strings.Contains(got, "-OOM") {
				t.Errorf("%s: %q", form, got)
			}
		}
	}
	if got := resptest.Run(s.other, "xinfo consumers x g"); !strings.HasPrefix(got, "*128\r\n") {
		t.Errorf("the consumers are %.20q", got)
	}
	if got := resptest.Run(s.other, "xreadgroup group g worker0 streams x >"); !strings.Contains(got, "2-0") {
		t.Errorf("a known consumer got %q", got)
	}
}

func TestAtTwiceTheQuotaElementsMoveOnlyToKeysThatExist(t *testing.T) {
	s := newQuotaScene(t)
	resptest.Run(s.other, quotaData)
	worker := s.block("blmove empty l2 left left 0")
	s.limit(&pdpb.Quota{Keys: 5})
	s.do("lmove l n left left; smove e n a; rename s n; smove e e2 a; blmove l l2 left left 0", "-OOM -OOM -OOM :1 a")
	s.limit(&pdpb.Quota{Keys: 10})
	s.do("lmove l empty left left", "b")
	s.store.answerWaits()
	if got := worker.Answer(); got != "$1\r\nb\r\n" {
		t.Errorf("the worker got %q", got)
	}
}
