package main

import (
	"context"
	"fmt"
	"log"

	"github.com/miruvor/miruvor/router/coord"
)

// campaign leads whenever it can, until ctx ends. Then it resigns, so that the next candidate
// need not wait for the key to expire.
func campaign(ctx context.Context, election *coord.Election, candidate string) error {
	for {
		claim, err := election.Campaign(ctx, candidate)
		if err != nil {
			return err
		}
		fmt.Println("leading with the fencing number", claim.Fence())
		select { // a real leader works here, with claim.Context()
		case <-claim.Context().Done():
			log.Print("no longer leading: ", claim.Err())
		case <-ctx.Done():
			return claim.Release(ctx)
		}
	}
}

// observe prints the leader, at first and after each change.
func observe(ctx context.Context, election *coord.Election) error {
	for leader, err := range election.Observe(ctx) {
		switch {
		case err != nil:
			return err
		case leader.ID == "":
			fmt.Println("no leader")
		default:
			fmt.Printf("%q leads\n", leader.Value)
		}
	}
	return nil
}
