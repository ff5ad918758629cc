package client_test

import (
	"context"
	"fmt"
	"log"

	"github.com/miruvor/miruvor/router/client"
)

// Fill a cache from one state of a range, and keep it current. It never holds half of a transaction.
func ExampleClient_SnapshotForWatch() {
	ctx := context.Background()
	kv, err := client.Open(ctx, "localhost:7400", client.Options{})
	if err != nil {
		log.Fatal(err)
	}
	defer kv.Close()

	snapshot, watch, err := kv.SnapshotForWatch(ctx, client.Range{Prefix: []byte("{bank}/")})
	if err != nil {
		log.Fatal(err)
	}
	cache := map[string][]byte{}
	for record, err := range snapshot.Scan(ctx, client.Range{}) {
		if err != nil {
			log.Fatal(err)
		}
		cache[string(record.Key)] = record.Value
	}
	_ = snapshot.Close() // after an error it ends by itself

	batches, err := kv.WatchCommits(ctx, watch)
	if err != nil {
		log.Fatal(err)
	}
	for batch, err := range batches {
		if err != nil {
			log.Fatal(err)
		}
		for _, e := range batch.Events {
			if e.Kind == client.EventPut {
				cache[string(e.Key)] = e.Value
			} else {
				delete(cache, string(e.Key))
			}
		}
		fmt.Println(len(cache), "accounts")
	}
}
