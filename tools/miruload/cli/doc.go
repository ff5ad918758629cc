// Package cli is the command line of miruload. The file study.go lists the studies (experiments with several loads),
// and builds their commands. Every other command has its own file, and is registered in root.go.
package cli
