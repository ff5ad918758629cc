// Package cli is the command line of miruload. Most subcommands are benchmarks called studies, and study.go builds
// all of those. Each remaining subcommand has its own file, and is registered in root.go.
package cli
