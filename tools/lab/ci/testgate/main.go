// Command testgate runs `go test -json` for gotestsum, and decides whether failed tests may be run again. See
// scripts/retest.
//
//	testgate REPORT [flags of go test] PACKAGE... [-test.run=TEST PACKAGE]
//
// gotestsum appends the last two arguments when it reruns a test. If the rerun passes, testgate appends the test's
// name to the file REPORT.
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
