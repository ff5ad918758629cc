// Package cli is the command line of miruload. The studies are listed in study.go, which builds their
// commands. Each other command has a file, and is registered in root.go.
package cli
