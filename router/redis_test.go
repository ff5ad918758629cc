package router_test

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"io"
	"math/big"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/miruvor/miruvor/internal/ident"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/internal/testutil/redistest"
	"github.com/miruvor/miruvor/internal/testutil/waittest"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router"
	"github.com/miruvor/miruvor/router/routertest"
	"github.com/miruvor/miruvor/router/routertest/livetest"
)

func TestRedisClientsReachEveryShard(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 8, router.Config{RedisAllowFlush: true})
		c := redistest.Dial(t, h.Router.RedisAddr())
		for _, step := range []struct{ command, want string }{
			{"mset a 1 b 2 c 3 d 4 e 5 f 6", "+OK\r\n"},
			{"mget a f none", "*3\r\n$1\r\n1\r\n$1\r\n6\r\n$-1\r\n"},
			{"incrby a 41", ":42\r\n"},
			{"scan 0", "*2\r\n$1\r\n0\r\n*6\r\n$1\r\na\r\n$1\r\nb\r\n$1\r\nc\r\n$1\r\nd\r\n$1\r\ne\r\n$1\r\nf\r\n"},
			{"dbsize", ":6\r\n"},
			{"del a b none", ":2\r\n"},
			{"msetnx {x}1 a {x}2 b", ":1\r\n"},
			{"wait 1 0", ":1\r\n"},
			{"flushall", "+OK\r\n"},
			{"dbsize", ":0\r\n"},
		} {
			if got := c.Do(strings.Fields(step.command)...); got != step.want {
				t.Errorf("%s: %q, want %q", step.command, got, step.want)
			}
		}
		if h.Get(t, "a") != "" {
			t.Error("a is still there")
		}
		h.Put(t, "shared", "by gRPC")
		if got := c.Do("get", "shared"); got != "$7\r\nby gRPC\r\n" {
			t.Error(got)
		}
		info := c.Do("info", "miruvor")
		if !strings.Contains(info, "shards:8\r\nshards_with_leader:8\r\ncopies:3\r\n") {
			t.Errorf("%q", info)
		}
	})
}

func TestRedisScanResumesAfterTheLongestKeys(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 8, router.Config{})
		c := redistest.Dial(t, h.Router.RedisAddr())
		for i := range 5 {
			h.Put(t, strings.Repeat("k", 4095)+string(rune('a'+i)), "v")
		}
		walked, cursor := 0, "0"
		for ended := false; !ended; ended = cursor == "0" {
			got := strings.Split(c.Do("scan", cursor, "count", "1"), "\r\n")
			if len(got) < 4 {
				t.Fatalf("after %d keys: %q", walked, got)
			}
			walked, cursor = walked+strings.Count(got[3], "1"), got[2]
		}
		if walked != 5 {
			t.Errorf("%d keys", walked)
		}
		for range 100 {
			if got := c.Do("randomkey"); !strings.HasPrefix(got, "$4096\r\nkkk") {
				t.Fatalf("%.100q", got)
			}
		}
	})
}

// Batch sizes depend on timing, so the test takes the best of several pipelines.
func TestAPipelineIsBatched(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 8, router.Config{})
		c := redistest.Dial(t, h.Router.RedisAddr())
		var pipeline strings.Builder
		const n = 200
		for i := range n {
			pipeline.WriteString(redistest.Encode("set", "key"+string(rune('A'+i%50))+string(rune('a'+i/50)), "v"))
		}
		fewest := int64(n)
		for range 10 {
			before := h.Messages()
			c.Send(pipeline.String())
			for range n {
				if got := c.Answer(); got != "+OK\r\n" {
					t.Fatal(got)
				}
			}
			fewest = min(fewest, h.Messages()-before)
		}
		if fewest > n/4 {
			t.Errorf("%d messages for a pipeline of %d", fewest, n)
		}
	})
}

func TestShutdownAnswersPendingRedisCommands(t *testing.T) {
	waittest.InVirtualTime(t, func(t *testing.T) {
		h := livetest.Open(t, 1, router.Config{})
		c := redistest.Dial(t, h.Router.RedisAddr())
		c.Do("set", "a", "1")
		asked, answer := make(chan struct{}), make(chan struct{})
		h.Play(func(_ ident.StoreID, _ *kvpb.Request, apply func() *kvpb.Response) (*kvpb.Response, bool) {
			close(asked)
			<-answer
			return apply(), true
		})
		c.Send(redistest.Encode("get", "a"))
		<-asked
		stopped := make(chan error, 1)
		go func() { stopped <- h.Stop() }()
		close(answer)
		if got := c.Answer(); got != "$1\r\n1\r\n" {
			t.Error(got)
		}
		<-stopped
		if _, err := c.Read(); err == nil {
			t.Error("the connection outlived the router")
		}
	})
}

func TestTheRedisFrontendSpeaksTLS(t *testing.T) {
	cert, key := selfSigned(t)
	h := livetest.Open(t, 1, router.Config{TLS: tlsconfig.Files{Cert: cert, Key: key}})
	// The host name is not verified: this only tests for encryption.
	c, err := tls.Dial("tcp", h.Router.RedisAddr(), &tls.Config{InsecureSkipVerify: true})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	_, _ = io.WriteString(c, "PING\r\n")
	got := make([]byte, len("+PONG\r\n"))
	if _, err := io.ReadFull(c, got); err != nil || string(got) != "+PONG\r\n" {
		t.Fatalf("%q, %v", got, err)
	}
}

func TestTheRedisFrontendCanBeClosed(t *testing.T) {
	r, err := router.New(router.Config{
		Addr: "127.0.0.1:0", RedisAddr: router.Off, HTTPAddr: "127.0.0.1:0", MetricsAddr: "127.0.0.1:0", Placement: routertest.Unreachable{},
	})
	if err != nil {
		t.Fatal(err)
	}
	if addr := r.RedisAddr(); addr != "" {
		t.Errorf("it is open at %s", addr)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	_ = r.Run(ctx) // gives back what New took
}

func selfSigned(t *testing.T) (cert, key string) {
	t.Helper()
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(time.Hour), DNSNames: []string{"localhost"}}
	der, err := x509.CreateCertificate(rand.Reader, template, template, &private.PublicKey, private)
	if err != nil {
		t.Fatal(err)
	}
	keyDER, err := x509.MarshalECPrivateKey(private)
	if err != nil {
		t.Fatal(err)
	}
	write := func(name, kind string, bytes []byte) string {
		path := filepath.Join(t.TempDir(), name)
		if err := os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: bytes}), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	return write("cert.pem", "CERTIFICATE", der), write("key.pem", "EC PRIVATE KEY", keyDER)
}
