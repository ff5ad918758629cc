package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"

	"golang.org/x/sync/errgroup"
)

// binary is the compiled tests of one package.
type binary struct {
	// name is the package's path in its module, such as "./shard/fsm".
	name      string
	path, dir string
	tests     []string
}

// buildAll compiles the tests of the packages. Go links only those binaries that have changed since the last run.
func buildAll(ctx context.Context, c config, out io.Writer) ([]*binary, error) {
	const format = "{{if or .TestGoFiles .XTestGoFiles}}.{{slice .ImportPath (len .Module.Path)}} {{.Dir}}{{end}}"
	list, err := output(ctx, "", "go", append([]string{"list", "-f", format}, c.packages...)...)
	if err != nil {
		return nil, err
	}
	root, err := filepath.Abs(filepath.Join(c.dir, "bin"))
	if err != nil {
		return nil, err
	}
	var binaries []*binary
	for line := range strings.Lines(list) {
		name, dir, _ := strings.Cut(strings.TrimSpace(line), " ")
		binaries = append(binaries, &binary{name: name, dir: dir, path: filepath.Join(root, name, filepath.Base(dir)+".test")})
	}
	fmt.Fprintf(out, "Building the tests of %d packages.\n", len(binaries))
	builds, ctx := errgroup.WithContext(ctx)
	builds.SetLimit(runtime.NumCPU())
	for _, b := range binaries {
		builds.Go(func() error { return b.build(ctx, c) })
	}
	return binaries, builds.Wait()
}

func (b *binary) build(ctx context.Context, c config) error {
	if _, err := output(ctx, b.dir, "go", "test", "-c", "-ldflags=-s -w", "-o", b.path); err != nil {
		return err
	}
	list, err := output(ctx, b.dir, b.path, "-test.list=^(Test|Fuzz|Example)")
	for name := range strings.FieldsSeq(list) {
		if c.tests.MatchString(name) {
			b.tests = append(b.tests, name)
		}
	}
	return err
}

func output(ctx context.Context, dir, program string, args ...string) (string, error) {
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir, cmd.Stderr = dir, &stderr
	stdout, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s", cmd, err, &stderr)
	}
	return string(stdout), nil
}

// testEnvironment returns the environment of `make test`. The properties get a new seed in each run, and leave no
// file in the checkout when they fail.
func testEnvironment(maxProcs int) []string {
	return append(os.Environ(), "MIRUVOR_BIN=", "MIRUVOR_SLOW_TESTS=", "RAPID_SEED=0", "RAPID_NOFAILFILE=true", fmt.Sprint("GOMAXPROCS=", maxProcs))
}
