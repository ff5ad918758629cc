// Command cluster is a test client for Redis Cluster. It appends increasing numbers to the list $KEY with pipelined
// commands, until it is killed. Its environment variables are described in tools/lab/e2e/redis_cluster_test.go.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

const batch = 10

func main() {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(must(os.ReadFile(os.Getenv("CA"))))
	client := redis.NewClusterClient(&redis.ClusterOptions{
		Addrs: strings.Fields(os.Getenv("SEEDS")), Username: os.Getenv("NAME"), Password: os.Getenv("PASSWORD"),
		TLSConfig:   &tls.Config{RootCAs: roots},
		DialTimeout: 3 * time.Second, DialerRetries: 1, ClusterStateReloadInterval: 2 * time.Second,
	})
	ctx := context.Background()
	must(client.MSet(ctx, "foo", 1, "bar", 2).Result()) // the two keys are in different hash slots
	ledger := must(os.OpenFile(os.Getenv("LEDGER"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600))
	for first := 1; ; first += batch {
		time.Sleep(100 * time.Millisecond)
		pipeline := client.Pipeline()
		for i := range batch {
			pipeline.RPush(ctx, os.Getenv("KEY"), first+i)
		}
		if _, err := pipeline.Exec(ctx); err != nil {
			log.Println(err)
			continue
		}
		for i := range batch {
			must(fmt.Fprintln(ledger, "added", first+i))
		}
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
