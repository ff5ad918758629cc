// Package cli is the command line of miruload, one file per command. Register commands and
// exit codes in root.go.
package cli
