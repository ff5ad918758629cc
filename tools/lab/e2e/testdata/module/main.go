// This program is an application in a module of its own. It imports each public package.
package main

import (
	"context"
	"log"
	"os"

	_ "github.com/miruvor/miruvor/proto/kvpb"
	_ "github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/router/client"
	_ "github.com/miruvor/miruvor/router/coord"
)

func main() {
	ctx := context.Background()
	kv, err := client.Open(ctx, os.Args[1], client.Options{})
	if err != nil {
		log.Fatal(err)
	}
	defer kv.Close()
	if _, err := kv.Put(ctx, []byte("greeting"), []byte("from another module")); err != nil {
		log.Fatal(err)
	}
}
