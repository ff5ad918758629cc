package e2e

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/miruvor/miruvor/internal/net/dial"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
)

// identity is what a client presents.
type identity struct {
	user, password, token string
	files                 tlsconfig.Files
}

// connections are one identity's open connections to every listener of a router.
type connections struct {
	t      *testing.T
	router *process
	header string
	conn   *grpc.ClientConn
	unary  kvpb.KVClient
	stream *client.Client // nil if Open was refused
	http   *http.Client
	redis  *redis.Client
}

func (id identity) connect(t *testing.T, router *process) *connections {
	secure := &tls.Config{RootCAs: x509.NewCertPool()}
	ca, _ := os.ReadFile(id.files.CA)
	secure.RootCAs.AppendCertsFromPEM(ca)
	if pair, err := tls.LoadX509KeyPair(id.files.Cert, id.files.Key); err == nil {
		secure.Certificates = []tls.Certificate{pair}
	}
	conn, err := grpc.NewClient(router.addr, grpc.WithTransportCredentials(credentials.NewTLS(secure)), dial.Authorization(id.user, id.password, id.token))
	if err != nil {
		t.Fatal(err)
	}
	c := &connections{
		t: t, router: router, header: dial.Header(id.user, id.password, id.token), conn: conn, unary: kvpb.NewKVClient(conn),
		http: &http.Client{Transport: &http.Transport{TLSClientConfig: secure}},
		redis: redis.NewClient(&redis.Options{
			Addr: router.redis, Username: id.user, Password: id.password + id.token, TLSConfig: secure,
			PoolSize: 1, MaxRetries: -1, ReadTimeout: time.Minute,
		}),
	}
	t.Cleanup(func() { conn.Close(); c.http.CloseIdleConnections(); c.redis.Close() })
	c.stream, err = client.Open(t.Context(), router.addr, client.Options{
		User: id.user, Password: id.password, Token: id.token, Credentials: credentials.NewTLS(secure), Timeout: time.Minute,
	})
	if err == nil {
		t.Cleanup(func() { c.stream.Close() })
	} else if verdictOf(err) != "unauthenticated" {
		t.Fatal(err)
	}
	return c
}

// verdictOf names the outcome of a call alike for all protocols.
func verdictOf(err error) string {
	if err == nil || errors.Is(err, redis.Nil) {
		return "allowed"
	}
	for verdict, texts := range map[string][]string{
		"unauthenticated": {"refused UNAUTHENTICATED", "401 Unauthorized", "NOAUTH", "WRONGPASS"},
		"denied":          {"refused PERMISSION_DENIED", "403 Forbidden", "NOPERM"},
		"full":            {"refused QUOTA_EXCEEDED", "507 Insufficient", "OOM"},
		"throttled":       {"per second"},
	} {
		for _, text := range texts {
			if strings.Contains(err.Error(), text) {
				return verdict
			}
		}
	}
	return err.Error()
}

// guardedCall is a command on one listener. needs has the letters of its rights on the key.
type guardedCall struct {
	listener, command, needs string
	run                      func(key string) error
}

// firstKey precedes the key in calls with two. Every writer may write it, so a refusal that
// comes too late changes it.
const firstKey = "shop/first"

func errorOf[T any](_ T, err error) error { return err }

// onAString ignores the refusal of a call that has the rights, and then finds no collection.
func onAString(err error) error {
	if err != nil && (kvpb.DetailOf(err).GetWrongType() || strings.Contains(err.Error(), "WRONGTYPE")) {
		return nil
	}
	return err
}

func firstMessage[T any](stream grpc.ServerStreamingClient[T], err error) error {
	if err != nil {
		return err
	}
	return errorOf(stream.Recv())
}

func (c *connections) grpcCalls() (calls []guardedCall) {
	add := func(command, needs string, run func(key []byte) error) {
		calls = append(calls, guardedCall{"grpc", command, needs, func(key string) error { return run([]byte(key)) }})
	}
	ctx, kv, first := c.t.Context(), c.unary, []byte(firstKey)
	add("Get", "r", func(k []byte) error { return errorOf(kv.Get(ctx, &kvpb.GetRequest{Key: k})) })
	add("Put", "w", func(k []byte) error { return errorOf(kv.Put(ctx, &kvpb.PutRequest{Key: k})) })
	add("Increment", "rw", func(k []byte) error { return errorOf(kv.Increment(ctx, &kvpb.IncrementRequest{Key: k})) })
	add("BatchGet", "r", func(k []byte) error {
		return errorOf(kv.BatchGet(ctx, &kvpb.BatchGetRequest{Keys: [][]byte{first, k}}))
	})
	add("Dump", "r", func(k []byte) error { return onAString(errorOf(kv.Dump(ctx, &kvpb.DumpRequest{Key: k}))) })
	piece := &kvpb.Piece{Type: kvpb.ValueType_VALUE_TYPE_STREAM, Last: true}
	add("Load", "w", func(k []byte) error { return errorOf(kv.Load(ctx, &kvpb.LoadRequest{Key: k, Piece: piece})) })
	add("BatchLoad", "w", func(k []byte) error {
		return errorOf(kv.BatchLoad(ctx, &kvpb.BatchLoadRequest{Loads: []*kvpb.LoadRequest{{Key: k, Piece: piece}}}))
	})
	add("Scan", "r", func(k []byte) error { return firstMessage(kv.Scan(ctx, &kvpb.ScanRequest{Prefix: k})) })
	add("Watch", "r", func(k []byte) error {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		return firstMessage(kv.Watch(ctx, &kvpb.WatchRequest{Prefix: k}))
	})
	add("DeleteRange", "a", func(k []byte) error { return firstMessage(kv.DeleteRange(ctx, &kvpb.DeleteRangeRequest{Prefix: k})) })
	add("Txn", "rw", func(k []byte) error {
		return errorOf(kv.Txn(ctx, &kvpb.TxnRequest{
			ThenOps: []*kvpb.TxnOp{{Is: &kvpb.TxnOp_Write{Write: &kvpb.Write{Is: &kvpb.Write_Put{Put: &kvpb.PutRequest{Key: k}}}}}},
			ElseOps: []*kvpb.TxnOp{{Is: &kvpb.TxnOp_Get{Get: &kvpb.GetRequest{Key: k}}}},
		}))
	})
	if s := c.stream; s != nil {
		add("stream Get", "r", func(k []byte) error { _, _, err := s.Get(ctx, k, client.Stale(time.Minute)); return err })
		add("stream Watch", "r", func(k []byte) error {
			for _, err := range s.Watch(ctx, client.Watch{Prefix: k}) {
				return err
			}
			return nil
		})
		add("stream Put", "w", func(k []byte) error { return errorOf(s.Put(ctx, k, nil)) })
		add("stream Put if absent", "rw", func(k []byte) error { return errorOf(s.Put(ctx, k, nil, client.IfAbsent())) })
		add("stream BatchWrite", "w", func(k []byte) error { return errorOf(s.BatchWrite(ctx, client.PutOp(first, nil), client.DeleteOp(k))) })
	}
	return calls
}

// calls lists the commands of all listeners.
func (c *connections) calls() []guardedCall {
	calls := c.grpcCalls()
	add := func(listener, needs string, send func(string) error, lines ...string) {
		for _, line := range lines {
			calls = append(calls, guardedCall{listener, line, needs, func(key string) error {
				return send(strings.NewReplacer("$key", key, "$escaped", strings.ReplaceAll(key, "/", "%2F"), "$first", firstKey).Replace(line))
			}})
		}
	}
	add("http", "r", c.request, "GET /v1/kv/$key", "GET /v1/scan?prefix=$key", "GET /read/$escaped")
	add("http", "w", c.request, "PUT /v1/kv/$key 2", "DELETE /v1/kv/$key", "POST /write/$escaped/2")
	add("http", "rw", c.request, "POST /v1/increment/$key", "PUT /v1/kv/$key?return_previous 2",
		`POST /v1/batch {"operations":[{"op":"delete","key":"$first"},{"op":"get","key":"$key"}]}`,
		`POST /v1/txn {"then":[{"op":"delete","key":"$key"},{"op":"get","key":"$key"}]}`)
	add("redis", "r", c.commands, "GET $key", "MGET $first $key", "EXISTS $key", "TTL $key")
	add("redis", "w", c.commands, "SET $key 2", "MSET $first 2 $key 2", "DEL $first $key", "APPEND $key 2", "EXPIRE $key 1000")
	add("redis", "rw", c.commands, "SET $key 2 GET", "GETDEL $key", "INCR $key", "SETBIT $key 0 1", "MSETNX $key 2")
	add("redis", "r", c.commands, "WATCH $key; UNWATCH", "EVAL_RO return(redis.call('get',KEYS[1])) 1 $key", "EVAL return(redis.call('get','$key')) 0")
	add("redis", "w", c.commands, "MULTI; SET $key 2; EXEC", "EVAL return(redis.call('set',KEYS[1],2)) 1 $key")
	add("redis", "rw", c.commands, "MULTI; SET $key 2; GET $key; EXEC")
	onCollection := func(lines string) error { return onAString(c.commands(lines)) }
	add("redis", "r", onCollection, "HGETALL $key", "SUNION $first $key")
	add("redis", "w", onCollection, "LPUSH $key 2")
	add("redis", "rw", onCollection, "ZPOPMIN $key", "EVAL return(redis.call('lpop','$key')) 0")
	add("redis", "r", c.trySubscribe, "SUBSCRIBE $key", "PSUBSCRIBE $key*", "SSUBSCRIBE $key")
	add("redis", "w", c.commands, "PUBLISH $key 2", "SPUBLISH $key 2", "MULTI; SET $first 2; PUBLISH $key 2; EXEC",
		"EVAL return(redis.call('publish','$key',2)) 0")
	return calls
}

// request sends "METHOD PATH [BODY]".
func (c *connections) request(line string) error {
	words := append(strings.Fields(line), "")
	r, _ := http.NewRequest(words[0], "https://"+c.router.http+words[1], strings.NewReader(words[2]))
	r.Header.Set("Authorization", c.header)
	response, err := c.http.Do(r)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if response.StatusCode == http.StatusUnauthorized && response.Header.Get("WWW-Authenticate") == "" {
		return errors.New("no challenge")
	}
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s %s", response.Status, body)
	}
	return err
}

// commands sends Redis commands, separated by semicolons, and returns all errors.
func (c *connections) commands(lines string) (err error) {
	for line := range strings.SplitSeq(lines, ";") {
		err = errors.Join(err, c.command(line).Err())
	}
	return err
}

func (c *connections) command(line string) *redis.Cmd {
	var args []any
	for word := range strings.FieldsSeq(line) {
		args = append(args, word)
	}
	return c.redis.Do(c.t.Context(), args...)
}

// converse takes pairs of a Redis command and the start of its reply.
func (c *connections) converse(pairs ...string) {
	c.t.Helper()
	for i := 0; i < len(pairs); i += 2 {
		reply, err := c.command(pairs[i]).Result()
		if err != nil {
			reply = err
		}
		if !strings.HasPrefix(fmt.Sprint(reply), pairs[i+1]) {
			c.t.Errorf("%s: %v, want %s", pairs[i], reply, pairs[i+1])
		}
	}
}

// await repeats a put on every listener until it has a verdict.
func (c *connections) await(key, want string) {
	c.t.Helper()
	for _, call := range c.calls() {
		switch call.command {
		case "stream Put":
			if want == "throttled" {
				continue // the Go client waits instead
			}
		case "Put", "PUT /v1/kv/$key 2", "SET $key 2":
		default:
			continue
		}
		eventually(c.t, time.Minute, call.command+" to be "+want, func() error {
			if got := verdictOf(call.run(key)); got != want {
				return errors.New(got)
			}
			return nil
		})
	}
}
