// Command flakes finds tests whose verdict depends on speed or on the order of goroutines. See `make flakes`.
//
//	flakes [flags] PACKAGE...
//
// It repeats the quick tests uncached and shuffled, with several values of GOMAXPROCS. It runs more test processes than
// there are cores, and pauses them at random. It prints each test that failed with its rate, and then exits with 1.
package main

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"syscall"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	err := run(ctx, os.Args[1:], os.Stdout)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "flakes:", err)
		os.Exit(1)
	}
}
