// Ledger keeps accounts and the transfers between them. docs/guides/ledger.md builds it step by step.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"

	"github.com/miruvor/miruvor/docs/examples/go/connect"
)

const usage = `usage: ledger open CUSTOMER/NAME BALANCE
       ledger transfer ID CUSTOMER/NAME CUSTOMER/NAME AMOUNT
       ledger history CUSTOMER [LAST-ID]
       ledger audit
       ledger follow CUSTOMER`

// commands matches the valid arguments. A name has no slash or brace, so it cannot reach the keys of another customer.
var commands = regexp.MustCompile(`^(open \w+/\w+ \d{1,9}|transfer [\w-]+ \w+/\w+ \w+/\w+ \d{1,9}|history \w+( [\w-]+)?|audit|follow \w+)$`)

func main() {
	if err := run(context.Background(), strings.Join(os.Args[1:], " ")); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(ctx context.Context, line string) error {
	if !commands.MatchString(line) {
		return errors.New(usage)
	}
	kv, err := connect.Open(ctx)
	if err != nil {
		return err
	}
	defer kv.Close()

	args := strings.Fields(line)
	amount, _ := strconv.Atoi(args[len(args)-1]) // valid in the commands that have one
	switch args[0] {
	case "open":
		return open(ctx, kv, account(args[1]), amount)
	case "transfer":
		return transfer(ctx, kv, args[1], account(args[2]), account(args[3]), amount)
	case "history":
		return history(ctx, kv, args[1], strings.Join(args[2:], ""))
	case "audit":
		return audit(ctx, kv)
	default:
		return follow(ctx, kv, args[1])
	}
}
