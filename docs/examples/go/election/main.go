// Election campaigns for the leadership of a group, or prints the group's leader as it changes.
package main

import (
	"context"
	"errors"
	"log"
	"os"
	"os/signal"
	"syscall"

	"github.com/miruvor/miruvor/docs/examples/go/connect"
	"github.com/miruvor/miruvor/router/coord"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, os.Args[1:]); err != nil && !errors.Is(err, context.Canceled) {
		log.Fatal(err)
	}
}

func run(ctx context.Context, args []string) error {
	if len(args) < 1 || len(args) > 2 {
		return errors.New("usage: election GROUP [CANDIDATE]")
	}
	kv, err := connect.Open(ctx)
	if err != nil {
		return err
	}
	defer kv.Close()

	election := coord.NewElection(kv, "leader/"+args[0], coord.Options{})
	if len(args) == 2 {
		return campaign(ctx, election, args[1])
	}
	return observe(ctx, election)
}
