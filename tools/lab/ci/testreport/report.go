package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/miruvor/miruvor/tools/lab/ci/testevents"
)

// run prints each package when it ends, and the summary at the end of the input. Lines that are no events, and the
// compiler's errors, are printed at once.
func run(in io.Reader, out io.Writer, required []string) (passed bool, _ error) {
	total := newSummary(required)
	running := map[string]*testevents.Package{}
	for lines := bufio.NewReader(in); ; {
		line, err := lines.ReadBytes('\n')
		switch e, ok := testevents.Parse(line); {
		case !ok:
			fmt.Fprint(out, string(line))
		case e.Package == "":
			fmt.Fprint(out, e.Output)
		default:
			if running[e.Package] == nil {
				running[e.Package] = &testevents.Package{}
			}
			if p := running[e.Package]; p.Add(e) {
				delete(running, e.Package)
				printPackage(out, p)
				total.add(p)
			}
		}
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return false, fmt.Errorf("read the output of go test: %w", err)
		}
	}
	for _, p := range running { // go test was killed
		printPackage(out, p)
		total.add(p)
	}
	total.print(out)
	return total.passed(), nil
}

func printPackage(out io.Writer, p *testevents.Package) {
	switch p.Outcome {
	case testevents.Skip: // it has no tests
	case testevents.Pass:
		fmt.Fprint(out, closingLine(p))
	default:
		for _, test := range append(p.With(testevents.Fail, testevents.Unfinished), &p.Result) {
			fmt.Fprint(out, strings.Join(test.Output, ""))
		}
	}
}

// closingLine returns the line that begins with "ok" or "FAIL", and has the package's name.
func closingLine(p *testevents.Package) string {
	if len(p.Output) == 0 {
		return ""
	}
	return p.Output[len(p.Output)-1]
}
