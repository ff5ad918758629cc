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

// Programs is the path of a directory that holds this package's TypeScript programs, which Node.js runs as they are.
type Programs string

// Install copies this package's TypeScript programs into dir, which must be empty. It also fetches their
// dependencies with npm, in the versions of the lock file.
func Install(ctx context.Context, dir string) (Programs, error) {
	program, err := fs.Sub(sources, "program")
	if err != nil {
		return "", err
	}
	if err := os.CopyFS(dir, program); err != nil {
		return "", err
	}
	cmd := exec.CommandContext(ctx, "npm", "ci", "--omit=dev", "--omit=optional",
		"--prefer-offline", "--ignore-scripts", "--no-audit", "--no-fund", "--fetch-retries=0")
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("install BullMQ: npm ci: %w\n%s", err, out)
	}
	return Programs(dir), nil
}

// Features returns the path of features.ts.
func (p Programs) Features() string { return filepath.Join(string(p), "features.ts") }

// Backlog returns the path of backlog.ts.
func (p Programs) Backlog() string { return filepath.Join(string(p), "backlog.ts") }

// Burst returns the path of burst.ts.
func (p Programs) Burst() string { return filepath.Join(string(p), "burst.ts") }

// Sentinel returns the path of sentinel.ts.
func (p Programs) Sentinel() string { return filepath.Join(string(p), "sentinel.ts") }
