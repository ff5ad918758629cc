package importer

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/miruvor/miruvor/internal/net/listen"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/tlstest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/shard/collection"
	"github.com/miruvor/miruvor/shard/command"
)

// redisServer has a plain port for the test, and one that needs a client certificate.
type redisServer struct {
	t             *testing.T
	admin         *redis.Client
	plain, secure Connection
	dir           string
}

func startRedis(t *testing.T, flags ...string) redisServer {
	t.Helper()
	if _, err := exec.LookPath("redis-server"); err != nil {
		t.Skip(redistest.NeedsRedis)
	}
	ports, authority := check[[]int](t)(listen.FreePorts(3)), tlstest.NewAuthority(t)
	node, s := authority.Node(t), redisServer{t: t, dir: t.TempDir()}
	server := exec.Command("redis-server", append([]string{
		"--bind", "127.0.0.1", "--port", strconv.Itoa(ports[0]), "--tls-port", strconv.Itoa(ports[1]), "--cluster-port", strconv.Itoa(ports[2]),
		"--save", "", "--dir", s.dir, "--tls-cert-file", node.Cert, "--tls-key-file", node.Key, "--tls-ca-cert-file", node.CA,
	}, flags...)...)
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		server.Process.Kill()
		server.Wait()
	})
	s.plain = Connection{Addrs: []string{loopback(ports[0])}, Timeout: timeout}
	s.secure = Connection{Addrs: []string{loopback(ports[1])}, Timeout: timeout, TLS: check[*tls.Config](t)(authority.Client(t, "ann").ClientConfig())}
	waittest.UntilNil(t, "redis-server listens", func() error {
		conn, err := net.Dial("tcp", s.plain.Addrs[0])
		if err == nil {
			conn.Close()
		}
		return err
	})
	s.admin = NewRedis(s.plain, Database{}).client
	t.Cleanup(func() { s.admin.Close() })
	return s
}

func loopback(port int) string { return "127.0.0.1:" + strconv.Itoa(port) }

func (s redisServer) do(args ...any) {
	s.t.Helper()
	if err := s.admin.Do(s.t.Context(), args...).Err(); err != nil {
		s.t.Fatal(err)
	}
}

// fill writes several pages of strings, and something of each kind that cannot be carried.
func (s redisServer) fill() {
	many := []any{"mset", "\x00\xff\n", "\xfe\x00", "empty", "", "a*[1]", "glob", "ab1", "1"}
	for i := range 2500 {
		many = append(many, fmt.Sprint("n/", i), i)
	}
	s.do(many...)
	s.do("set", "hour", "1", "ex", 3600)
	s.do("set", "far", "1", "pxat", int64(command.MaxTime)+1e9)
	s.do("setrange", "largest", command.MaxValue-1, "x")
	s.do("setrange", "bitmap", command.MaxValue, "x")
	s.do("mset", "", "1", strings.Repeat("k", command.MaxKey+1), "1", "other", "3")
	s.do("move", "other", 3)
	for i := range 5 {
		s.do("hset", fmt.Sprint("hash\n", i), "f", "v")
		s.do("sadd", fmt.Sprint("set\n", i), strings.Repeat("m", collection.MaxName+1))
	}
	s.do("xadd", "stream", "*", "f", "v")
	s.do("function", "load", "#!lua name=lib\nredis.register_function('f', function() return 1 end)")
}

func expectFilled(t *testing.T, got taken) {
	t.Helper()
	if len(got.keys) != 2507 || got.Keys != 2514 || got.Collections != 7 || got.Expiring != 2 {
		t.Errorf("%d keys; %+v", len(got.keys), got.Summary)
	}
	for key, want := range map[string]string{"\x00\xff\n": "\xfe\x00", "empty": "", "n/2499": "2499"} {
		if r, ok := got.keys[key]; !ok || string(r.Value) != want || !r.Expiry.At.IsZero() {
			t.Errorf("%q is %+v", key, r)
		}
	}
	got.expectTTL(t, "hour", time.Hour)
	if far := got.keys["far"].Expiry.At.UnixMilli(); far != command.MaxTime {
		t.Errorf("a distant expiry became %d", far)
	}
	got.expectOmitted(t, map[string]int64{
		"key of database 3": 1, "library of functions in a cluster with only database 0": 1,
		"empty key": 1, "key over 4 KiB": 1, "set with a field or member over 4 MiB": 5,
	})
}

func TestRedisIsReadOverTLSByAUserWhoCannotWrite(t *testing.T) {
	s := startRedis(t)
	s.fill()
	s.do("acl", "setuser", "ann", "on", ">s3cret", "~*", "+@read", "+info", "+select", "+cluster|nodes", "+function|list")
	s.secure.User, s.secure.Password = "ann", "s3cret"
	source := NewRedis(s.secure, Database{})
	expectFilled(t, take(t, source, ""))
	expectChanged(t, source, false)
	s.do("set", "late", "1")
	expectChanged(t, source, true)

	if got := take(t, NewRedis(s.secure, Database{Chosen: true}), "a*["); got.Keys != 1 || string(got.keys["a*[1]"].Value) != "glob" {
		t.Errorf("a prefix that looks like a pattern gives %v", got.keys)
	}
	got := take(t, NewRedis(s.secure, Database{Number: 3, Chosen: true}), "")
	got.expectOmitted(t, map[string]int64{"library of functions in a cluster with only database 0": 1})
	if got.Keys != 1 || string(got.keys["other"].Value) != "3" {
		t.Errorf("database 3 gives %v", got.keys)
	}
}

func TestErrorsOfRedisNameARemedyAndNoPassword(t *testing.T) {
	s := startRedis(t)
	s.do("acl", "setuser", "ann", "on", ">s3cret", "~*", "+@read")
	c := s.plain
	c.User, c.Password = "ann", "s3cret"
	expectRefusal(t, NewRedis(c, Database{}), "the user needs")
	c.Password = "s3cret2"
	expectRefusal(t, NewRedis(c, Database{}), "check --source-user")
	s.secure.TLS = nil
	if err := expectRefusal(t, NewRedis(s.secure, Database{}), "--source-tls"); !errors.Is(err, ErrUnreachable) {
		t.Errorf("without TLS: %v", err)
	}

	c.Addrs = startRedis(t, "--rename-command", "auth", "", "--rename-command", "hello", "").plain.Addrs
	expectRefusal(t, NewRedis(c, Database{}), "unknown command")
}

func TestOtherMastersOfARedisClusterAreReported(t *testing.T) {
	ports := check[[]int](t)(listen.FreePorts(2))
	nodes := filepath.Join(t.TempDir(), "nodes.conf")
	os.WriteFile(nodes, fmt.Appendf(nil, "%040d :0@0 myself,master - 0 0 1 connected 0-99\n%040d %s@%d master - 0 0 2 connected 100-16383\n",
		1, 2, loopback(ports[0]), ports[1]), 0o600)
	s := startRedis(t, "--cluster-enabled", "yes", "--cluster-config-file", nodes)
	if got := take(t, NewRedis(s.plain, Database{}), ""); got.list != "other node of the Redis Cluster (see --one-node)\t"+loopback(ports[0])+"\n" {
		t.Errorf("the list is %q", got.list)
	}
	take(t, NewRedis(s.plain, Database{OneNode: true}), "").expectOmitted(t, nil)
}
