// Package bullmq runs the job queue BullMQ for tests and benchmarks. It holds these TypeScript programs:
//   - features.ts uses each part of the library once.
//   - load.ts adds and processes many jobs.
//   - mixed.ts does that with delays, retries, children and retention.
//   - backlog.ts removes many jobs.
//   - burst.ts runs large jobs, and many that are due together.
//   - sentinel.ts finds its server through Sentinel.
//
// A Ledger records what load.ts or mixed.ts reports, and finds lost jobs.
package bullmq

import (
	"context"
	"embed"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
)

//go:embed program/*.ts program/*.json
var sources embed.FS

// Programs is the path of a directory that holds this package's TypeScript programs, compiled to JavaScript.
type Programs string

// Install compiles this package's TypeScript programs in dir, which must be empty. It first fetches their
// dependencies with npm, in the versions of the lock file.
func Install(ctx context.Context, dir string) (Programs, error) {
	program, err := fs.Sub(sources, "program")
	if err != nil {
		return "", err
	}
	if err := os.CopyFS(dir, program); err != nil {
		return "", err
	}
	for _, args := range [][]string{
		{"npm", "ci", "--omit=dev", "--omit=optional", "--prefer-offline", "--ignore-scripts", "--no-audit", "--no-fund", "--fetch-retries=0"},
		{"node", "node_modules/typescript/bin/tsc", "--noCheck", "--noResolve"}, // skip the type check, which `make lint` does
	} {
		cmd := exec.CommandContext(ctx, args[0], args[1:]...)
		cmd.Dir = dir
		if out, err := cmd.CombinedOutput(); err != nil {
			return "", fmt.Errorf("install BullMQ: %s %s: %w\n%s", args[0], args[1], err, out)
		}
	}
	return Programs(filepath.Join(dir, "dist")), nil
}

// Features returns the path of the compiled features.ts.
func (p Programs) Features() string { return filepath.Join(string(p), "features.js") }

// Backlog returns the path of the compiled backlog.ts.
func (p Programs) Backlog() string { return filepath.Join(string(p), "backlog.js") }

// Burst returns the path of the compiled burst.ts.
func (p Programs) Burst() string { return filepath.Join(string(p), "burst.js") }

// Sentinel returns the path of the compiled sentinel.ts.
func (p Programs) Sentinel() string { return filepath.Join(string(p), "sentinel.js") }
