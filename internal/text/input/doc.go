// Package input parses what users write in flags, environment variables and configuration files, in the same way for
// all programs: numbers and sizes (number.go, memory.go), durations (span.go), paths (path.go) and YAML (yaml.go).
// The functions Flags and Command install these parsers on all flags of a program.
//
// Secrets are read by internal/security/access, and addresses by internal/net/address.
package input
