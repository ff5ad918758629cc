// Command testreport reads the output of `go test -json`. It prints each package's result as go test would, and then
// a summary, which also says what was skipped and why. It exits with 1 unless all tests passed. See scripts/run-tests.
//
//	testreport [TEST...]
//
// Each named test must have run and passed.
package main

import (
	"fmt"
	"os"
)

func main() {
	passed, err := run(os.Stdin, os.Stdout, os.Args[1:])
	if err != nil {
		fmt.Fprintln(os.Stderr, "testreport:", err)
	}
	if !passed {
		os.Exit(1)
	}
}
