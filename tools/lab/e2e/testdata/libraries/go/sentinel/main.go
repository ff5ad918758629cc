// Command sentinel increments $KEY on the master and reads it from a replica, until it is killed. Its environment
// variables are described in tools/lab/e2e/applications_test.go.
//
//	go run ./sentinel go-redis|rueidis
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log"
	"net"
	"os"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"
)

var name, password = os.Getenv("NAME"), os.Getenv("PASSWORD")

func main() {
	ctx, key := context.Background(), os.Getenv("KEY")
	if os.Args[1] == "go-redis" {
		master, replica := newGoRedis(false), newGoRedis(true)
		go repeat("added", func() (int64, error) { return master.Incr(ctx, key).Result() })
		repeat("ran", func() (int64, error) { return replica.Get(ctx, key).Int64() })
	} else {
		master, replica := newRueidis(false), newRueidis(true)
		go repeat("added", func() (int64, error) { return master.Do(ctx, master.B().Incr().Key(key).Build()).AsInt64() })
		repeat("ran", func() (int64, error) { return replica.Do(ctx, replica.B().Get().Key(key).Build()).AsInt64() })
	}
}

func newGoRedis(replica bool) *redis.Client {
	// go-redis applies its DialTimeout to the whole search for a Sentinel. Give each single dial a shorter timeout,
	// so that one unresponsive Sentinel does not use up that time.
	dialer := tls.Dialer{NetDialer: &net.Dialer{Timeout: 3 * time.Second}, Config: encryption()}
	return redis.NewFailoverClient(&redis.FailoverOptions{
		MasterName: name, SentinelAddrs: sentinels(), ReplicaOnly: replica,
		Username: name, Password: password, SentinelUsername: name, SentinelPassword: password,
		Dialer: dialer.DialContext, DialTimeout: 30 * time.Second, DialerRetries: 1, MaxRetries: -1,
	})
}

func newRueidis(replica bool) rueidis.Client {
	return must(rueidis.NewClient(rueidis.ClientOption{
		InitAddress: sentinels(), ReplicaOnly: replica, Username: name, Password: password, TLSConfig: encryption(),
		Sentinel: rueidis.SentinelOption{
			MasterSet: name, Username: name, Password: password, TLSConfig: encryption(),
			Dialer: net.Dialer{Timeout: 3 * time.Second, KeepAlive: time.Second},
		},
	}))
}

func sentinels() (addrs []string) {
	for port := range strings.FieldsSeq(os.Getenv("SENTINELS")) {
		addrs = append(addrs, "127.0.0.1:"+port)
	}
	return addrs
}

func encryption() *tls.Config {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(must(os.ReadFile(os.Getenv("CA"))))
	return &tls.Config{RootCAs: roots}
}

func repeat(event string, call func() (int64, error)) {
	ledger := must(os.OpenFile(os.Getenv("LEDGER"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600))
	for range time.Tick(100 * time.Millisecond) {
		n, err := call()
		if err != nil {
			log.Println(event, err)
			continue
		}
		must(fmt.Fprintln(ledger, event, n))
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
