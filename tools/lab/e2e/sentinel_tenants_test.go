package e2e

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"

	"github.com/miruvor/miruvor/proto/kvpb"
)

// A namespace with neighbours gets 7/8 of what two connections of administrators leave.
const maxConnections, connectionShare = 64, 55

var fewConnections = []string{"--redis-max-clients=64", "--http-max-clients=64", "--max-clients=64"}

// tenantCluster has the namespaces shop and wiki, each with a user of the role readwrite.
type tenantCluster struct {
	*sentinelCluster
	tokens map[string]string
}

// checkTenants checks what must hold for a namespace whichever routers its clients use.
func (c *sentinelCluster) checkTenants() {
	tc := tenantCluster{c, map[string]string{}}
	for _, name := range []string{"shop", "wiki"} {
		c.run("namespace create "+name, "user add "+name+" --namespace "+name+" --role readwrite --no-password")
		tc.tokens[name] = c.save(name, "token create "+name+" app")
	}
	tc.checkConnectionShares()
	tc.checkRates()
	tc.checkCursorsAndEventsThroughARestart()
}

func (c tenantCluster) connect(namespace, addr string) *redis.Client {
	o := c.options(addr)
	o.MaxRetries, o.PoolSize = -1, 1
	if namespace != "" {
		o.Username, o.Password = "", c.tokens[namespace]
	}
	client := redis.NewClient(o)
	c.t.Cleanup(func() { _ = client.Close() })
	return client
}

type closerFunc func()

func (f closerFunc) Close() error {
	f()
	return nil
}

func (c tenantCluster) checkConnectionShares() {
	t, r, encryption := c.t, c.routers[1], c.options("").TLSConfig
	ping := func(addr string) func(string) (io.Closer, error) {
		return func(namespace string) (io.Closer, error) {
			client := c.connect(namespace, addr)
			return client, client.Ping(t.Context()).Err()
		}
	}
	for addr, open := range map[string]func(namespace string) (io.Closer, error){
		r.redis: ping(r.redis), c.sentinels[1]: ping(c.sentinels[1]),
		r.http: func(namespace string) (io.Closer, error) { return c.getByHTTP(r.http, namespace, encryption) },
		r.addr: func(namespace string) (io.Closer, error) { return c.getByGRPC(r.addr, namespace, encryption) },
	} {
		var held []io.Closer
		var refusal error
		for refusal == nil && len(held) <= maxConnections {
			var conn io.Closer
			conn, refusal = open("shop")
			held = append(held, conn)
		}
		// Other routers have connections to the gRPC port.
		if n := len(held) - 1; n > connectionShare || n < connectionShare-len(c.routers) || !strings.Contains(fmt.Sprint(refusal), "namespace shop has its share") {
			t.Fatalf("%s: shop has %d connections, and then gets %v", addr, n, refusal)
		}
		for range maxConnections - len(held) { // these never log in
			silent, err := net.Dial("tcp", addr)
			if err != nil {
				t.Fatal(err)
			}
			held = append(held, silent)
		}
		defer func() {
			eventually(t, time.Minute, "a connection of the neighbour to "+addr, func() error {
				conn, err := open("wiki")
				_ = conn.Close()
				return err
			})
			for _, conn := range held {
				_ = conn.Close()
			}
		}()
	}
	if n := r.metric(t, "miruvor_router_access_refusals_total", "connection_share"); n < 4 {
		t.Errorf("the metric counts %v refusals", n)
	}
}

func (c tenantCluster) getByHTTP(addr, namespace string, encryption *tls.Config) (io.Closer, error) {
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: encryption}}
	closer := closerFunc(client.CloseIdleConnections)
	request, _ := http.NewRequestWithContext(c.t.Context(), http.MethodGet, "https://"+addr+"/v1/kv/%7B__ns:"+namespace+"__%7D0:none", nil)
	request.Header.Set("Authorization", "Bearer "+c.tokens[namespace])
	response, err := client.Do(request)
	if err != nil {
		return closer, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusNotFound {
		err = fmt.Errorf("%s: %s", response.Status, body)
	}
	return closer, err
}

func (c tenantCluster) getByGRPC(addr, namespace string, encryption *tls.Config) (io.Closer, error) {
	conn, err := grpc.NewClient(addr, grpc.WithTransportCredentials(credentials.NewTLS(encryption)))
	if err != nil {
		c.t.Fatal(err)
	}
	ctx := metadata.AppendToOutgoingContext(c.t.Context(), "authorization", "Bearer "+c.tokens[namespace])
	_, err = kvpb.NewKVClient(conn).Get(ctx, &kvpb.GetRequest{Key: []byte("{__ns:" + namespace + "__}0:none")})
	return conn, err
}

func (c tenantCluster) checkRates() {
	const quota = 100
	c.run(fmt.Sprint("quota set --namespace wiki --requests ", quota))
	var clients []*redis.Client
	for _, r := range c.routers {
		clients = append(clients, c.connect("wiki", r.redis))
	}
	// expectQuota offers more than the quota until one second admits about that much.
	expectQuota := func(what string, clients ...*redis.Client) {
		measure := func() (perSecond float64) {
			began, admitted := time.Now(), 0
			for ticks := time.Tick(50 * time.Millisecond); time.Since(began) < time.Second; <-ticks {
				for _, client := range clients {
					admitted += countAdmitted(c.t.Context(), client, quota/5)
				}
			}
			return float64(admitted) / time.Since(began).Seconds()
		}
		measure() // spends what the routers have saved up
		eventually(c.t, time.Minute, what+" to admit the quota", func() error {
			rate := measure()
			c.t.Logf("%s: %.0f requests/s of %d", what, rate, quota)
			if rate < 0.75*quota || rate > 1.25*quota {
				return fmt.Errorf("%.0f requests/s", rate)
			}
			return nil
		})
	}
	expectQuota("one router", clients[0])
	expectQuota("all routers", clients...)
	c.run("quota set --namespace wiki --requests 0")
}

func countAdmitted(ctx context.Context, client *redis.Client, requests int) (admitted int) {
	pipeline := client.Pipeline()
	for range requests {
		pipeline.Exists(ctx, "k")
	}
	replies, _ := pipeline.Exec(ctx)
	for _, reply := range replies {
		if reply.Err() == nil {
			admitted++
		}
	}
	return admitted
}

func (c tenantCluster) checkCursorsAndEventsThroughARestart() {
	t, ctx := c.t, c.t.Context()
	for namespace, classes := range map[string]string{"shop": "E$", "wiki": "Ex", "": "Kg"} {
		if err := c.connect(namespace, c.routers[0].redis).ConfigSet(ctx, "notify-keyspace-events", classes).Err(); err != nil {
			t.Fatal(err)
		}
	}
	c.expect("namespace show shop", 0, "events      $E")

	c.connect("shop", c.routers[0].redis).MSet(ctx, "0", "v", "1", "v", "2", "v", "3", "v", "4", "v")
	var cursor uint64
	for i, r := range c.routers {
		eventually(t, time.Minute, "the next key", func() error {
			keys, next, err := c.connect("shop", r.redis).Scan(ctx, cursor, "", 1).Result()
			if err != nil {
				return err
			}
			if len(keys) != 1 || keys[0] != fmt.Sprint(i) {
				t.Fatalf("safety violation: step %d of the scan returns %q", i, keys)
			}
			cursor = next
			return nil
		})
	}

	killAll(c.routers...)
	for _, r := range c.routers {
		r.start()
	}
	c.awaitSentinels(c.sentinels...)
	writer := c.connect("shop", c.routers[0].redis)
	if err := writer.Scan(ctx, cursor, "", 1).Err(); !strings.Contains(fmt.Sprint(err), "unknown cursor") {
		t.Errorf("the cursor of a killed router gives %v", err)
	}
	expectRedis(t, *c.options(c.routers[2].redis), "config get notify-keyspace-events", "gK")
	events := c.connect("shop", c.routers[1].redis).Subscribe(ctx, "__keyevent@0__:set")
	defer events.Close()
	if _, err := events.Receive(ctx); err != nil {
		t.Fatal(err)
	}
	writer.Set(ctx, "route", "v", 0)
	if event, err := events.ReceiveTimeout(ctx, time.Minute); fmt.Sprint(event) != "Message<__keyevent@0__:set: route>" {
		t.Errorf("after the restart the subscriber gets %v, %v", event, err)
	}
}
