// Package cli is the command line of miruload. A study is an experiment that consists of several measurements;
// study.go lists the studies and builds a command for each. Every other command has its own file, and is registered
// in root.go.
package cli
