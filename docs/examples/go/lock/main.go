// Lock runs a command while it holds a lock, and passes the lock's version in $FENCING_VERSION.
//
// It shows the steps of a lock. Go programs should use the Mutex of package router/coord, which
// also renews the lock and tells the holder when it may have lost.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/exec"
	"strconv"
	"time"

	"github.com/miruvor/miruvor/docs/examples/go/connect"
)

func main() {
	if err := run(context.Background(), os.Args[1:]); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, args []string) error {
	usage := errors.New("usage: lock NAME SECONDS COMMAND...")
	if len(args) < 3 {
		return usage
	}
	seconds, err := strconv.Atoi(args[1])
	if err != nil || seconds < 1 {
		return usage
	}
	kv, err := connect.Open(ctx)
	if err != nil {
		return err
	}
	defer kv.Close()

	key := []byte("lock/" + args[0])
	version, err := acquire(ctx, kv, key, time.Duration(seconds)*time.Second)
	if err != nil {
		return err
	}
	command := exec.CommandContext(ctx, args[2], args[3:]...)
	command.Env = append(os.Environ(), fmt.Sprint("FENCING_VERSION=", version))
	command.Stdin, command.Stdout, command.Stderr = os.Stdin, os.Stdout, os.Stderr
	err = command.Run()
	return errors.Join(err, release(ctx, kv, key, version))
}
