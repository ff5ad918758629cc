package client_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/client"
)

// Write a key and read it back.
func Example() {
	router := serve(newData(), "") // in your program: "localhost:7400"
	defer router.server.Stop()

	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	kv, err := client.Open(ctx, router.addr, client.Options{})
	if err != nil {
		log.Fatal(err)
	}
	defer kv.Close()

	if _, err := kv.Put(ctx, []byte("hello"), []byte("world")); err != nil {
		log.Fatal(err)
	}
	record, found, err := kv.Get(ctx, []byte("hello"))
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(found, string(record.Value))
	// Output: true world
}

// Acquire a lock if it is free. A failed condition is a result, not an error.
func ExampleClient_Put_condition() {
	router := serve(newData(), "")
	defer router.server.Stop()
	ctx := context.Background()
	kv, err := client.Open(ctx, router.addr, client.Options{})
	if err != nil {
		log.Fatal(err)
	}
	defer kv.Close()

	for _, name := range []string{"ann", "bob"} {
		got, err := kv.Put(ctx, []byte("lock"), []byte(name), client.IfAbsent())
		if err != nil {
			log.Fatal(err)
		}
		if got.Applied {
			fmt.Println(name, "holds the lock")
		} else {
			fmt.Println(name, "waits for", string(got.Previous.Value))
		}
	}
	// Output:
	// ann holds the lock
	// bob waits for ann
}

// Read the keys with a prefix, in order.
func ExampleClient_Scan() {
	router := serve(newData(), "")
	defer router.server.Stop()
	ctx := context.Background()
	kv, err := client.Open(ctx, router.addr, client.Options{})
	if err != nil {
		log.Fatal(err)
	}
	defer kv.Close()

	for _, fruit := range []string{"pear", "apple", "plum"} {
		if _, err := kv.Put(ctx, []byte("fruit/"+fruit), []byte("1 kg")); err != nil {
			log.Fatal(err)
		}
	}
	for record, err := range kv.Scan(ctx, client.Range{Prefix: []byte("fruit/"), Limit: 2}) {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(string(record.Key), string(record.Value))
	}
	// Output:
	// fruit/apple 1 kg
	// fruit/pear 1 kg
}

// Without a session, the caller handles unknown outcomes. Repeating this put is safe if no
// other client writes the key.
func ExampleError() {
	router := serve(newData(), "")
	defer router.server.Stop()
	router.play(func(*kvpb.Request) (*kvpb.Response, bool) {
		router.play(nil) // only once
		return &kvpb.Response{Answer: &kvpb.Response_Error{
			Error: kvpb.Detail(kvpb.Reason_REASON_LEADERSHIP_LOST, "shard 7 lost its leader in term 4"),
		}}, true
	})
	ctx := context.Background()
	kv, err := client.Open(ctx, router.addr, client.Options{NoSession: true})
	if err != nil {
		log.Fatal(err)
	}
	defer kv.Close()

	_, err = kv.Put(ctx, []byte("k"), []byte("v"))
	fmt.Println(err)
	if errors.Is(err, client.ErrUnknown) {
		_, err = kv.Put(ctx, []byte("k"), []byte("v"))
	}
	fmt.Println(err)
	// Output:
	// unknown LEADERSHIP_LOST: shard 7 lost its leader in term 4
	// <nil>
}

// Write what vanishes by itself, and all of several keys or none.
func ExampleClient_Atomically() {
	router := serve(newData(), "")
	defer router.server.Stop()
	ctx := context.Background()
	kv, err := client.Open(ctx, router.addr, client.Options{})
	if err != nil {
		log.Fatal(err)
	}
	defer kv.Close()

	// Any keys will do. With one {tag} they share a shard, which is cheaper.
	_, applied, err := kv.Atomically(ctx,
		client.PutOp([]byte("{ann}name"), []byte("Ann")),
		client.PutOp([]byte("{ann}token"), []byte("secret"), client.TTL(time.Hour), client.IfAbsent()),
	)
	fmt.Println(applied, err)
	record, found, err := kv.Get(ctx, []byte("{ann}name"))
	fmt.Println(found, string(record.Value), err)
	// Output:
	// true <nil>
	// true Ann <nil>
}
