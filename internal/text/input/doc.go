// Package input reads what users write in flags, variables and configuration files, in the same
// way for all programs: numbers and sizes (number.go, memory.go), paths (path.go) and YAML
// (yaml.go). Flags and Command (flags.go) apply the readers to all flags of a program.
//
// Secrets are read by internal/security/access, and addresses by internal/net/address.
package input
