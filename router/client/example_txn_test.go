package client_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/miruvor/miruvor/router/client"
)

// Claim a job and count the claim, or else learn who has it, in one round trip.
func ExampleClient_Txn() {
	router := serve(newData(), "") // in your program: "localhost:7400"
	defer router.server.Stop()
	ctx := context.Background()
	kv, err := client.Open(ctx, router.addr, client.Options{})
	if err != nil {
		log.Fatal(err)
	}
	defer kv.Close()

	owner, runs := []byte("job/owner"), []byte("job/runs")
	for _, name := range []string{"ann", "bob"} {
		result, err := kv.Txn(ctx, client.Txn{
			If:   []client.Comparison{client.Compare(owner, client.IfAbsent())},
			Then: []client.Op{client.PutOp(owner, []byte(name), client.TTL(time.Minute)), client.IncrementOp(runs, 1)},
			Else: []client.Op{client.GetOp(owner)},
		})
		switch {
		case err != nil:
			log.Fatal(err)
		case result.Succeeded:
			fmt.Println(name, "starts run", result.Outcomes[1].Write.Sum)
		default:
			fmt.Println(name, "leaves the job to", string(result.Outcomes[0].Record.Value))
		}
	}
	// Output:
	// ann starts run 1
	// bob leaves the job to ann
}

// Turn a cart into an order. The function runs again if another client changes the cart meanwhile.
func ExampleClient_Transact() {
	router := serve(newData(), "") // in your program: "localhost:7400"
	defer router.server.Stop()
	ctx := context.Background()
	kv, err := client.Open(ctx, router.addr, client.Options{})
	if err != nil {
		log.Fatal(err)
	}
	defer kv.Close()
	cart, order := []byte("{user7}/cart"), []byte("{user7}/order")
	if _, err := kv.Put(ctx, cart, []byte("3 apples")); err != nil {
		log.Fatal(err)
	}

	err = kv.Transact(ctx, func(tx *client.Tx) error {
		items, found, err := tx.Get(cart)
		if err != nil || !found {
			return err
		}
		tx.Put(order, items.Value)
		tx.Delete(cart)
		return nil
	})
	if err != nil {
		log.Fatal(err)
	}

	for record, err := range kv.Scan(ctx, client.Range{Prefix: []byte("{user7}/")}) {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Printf("%s: %s\n", record.Key, record.Value)
	}
	// Output: {user7}/order: 3 apples
}

// Remove a directory if it is empty. The function runs again if another client creates a file in it meanwhile.
func ExampleTx_Scan() {
	router := serve(newData(), "") // in your program: "localhost:7400"
	defer router.server.Stop()
	ctx := context.Background()
	kv, err := client.Open(ctx, router.addr, client.Options{})
	if err != nil {
		log.Fatal(err)
	}
	defer kv.Close()
	if _, err := kv.Put(ctx, []byte("{fs}/home/notes"), nil); err != nil {
		log.Fatal(err)
	}

	err = kv.Transact(ctx, func(tx *client.Tx) error {
		for file, err := range tx.Scan(client.Range{Prefix: []byte("{fs}/home/"), Limit: 1, KeysOnly: true}) {
			if err != nil {
				return err
			}
			return fmt.Errorf("the directory has %s", file.Key)
		}
		tx.Delete([]byte("{fs}/home"))
		return nil
	})
	fmt.Println(err)
	// Output: the directory has {fs}/home/notes
}
