// Discovery registers an instance of a service, or prints the service's instances as they change.
package main

import (
	"context"
	"errors"
	"log"
	"os"
	"os/signal"
	"syscall"

	"github.com/miruvor/miruvor/docs/examples/go/connect"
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
		return errors.New("usage: discovery SERVICE [ADDRESS]")
	}
	kv, err := connect.Open(ctx)
	if err != nil {
		return err
	}
	defer kv.Close()

	prefix := "service/" + args[0] + "/"
	if len(args) == 2 {
		return serve(ctx, kv, prefix, args[1])
	}
	return follow(ctx, kv, prefix)
}
