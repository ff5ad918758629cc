package main

import (
	"context"
	"fmt"
	"log"
	"slices"

	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/router/coord"
)

// serve keeps an address registered until ctx ends. A real service would listen first, and run
// this beside its server.
func serve(ctx context.Context, kv *client.Client, prefix, address string) error {
	return coord.StayRegistered(ctx, kv, prefix+address, []byte(address), coord.Options{}, func(err error) {
		log.Print("clients may not find this instance for now: ", err)
	})
}

// follow prints the addresses of all instances, at first and after each change.
func follow(ctx context.Context, kv *client.Client, prefix string) error {
	for members, err := range coord.FollowMembers(ctx, kv, prefix) {
		if err != nil {
			return err
		}
		if members.Stale != nil {
			log.Print("the list may be out of date: ", members.Stale)
			continue
		}
		var addresses []string
		for _, address := range members.Value {
			addresses = append(addresses, string(address))
		}
		slices.Sort(addresses)
		fmt.Printf("%q\n", addresses)
	}
	return nil
}
