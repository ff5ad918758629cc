// Command testgate runs `go test -json` for gotestsum and decides whether its
// failures may be run again. See scripts/retest.
//
//	testgate REPORT [flags of go test] PACKAGE... [-test.run=TEST PACKAGE]
//
// gotestsum appends the last two arguments for a rerun. A test that passes then
// is appended to the file REPORT.
package main

import (
	"fmt"
	"os"
)

func main() {
	if len(os.Args) < 3 {
		fmt.Fprintln(os.Stderr, "usage: testgate REPORT [flags of go test] PACKAGE...")
		os.Exit(exitFinal)
	}
	code, err := run(os.Args[1], os.Args[2:], os.Stdout)
	if err != nil {
		fmt.Fprintln(os.Stderr, "testgate:", err)
		code = exitFinal
	}
	os.Exit(code)
}
