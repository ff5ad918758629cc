// Package archtest enforces the architecture: which imports are allowed, which packages must be deterministic, and
// how packages, files and functions look.
//
// Load reads the module's source. Each rule is a function that takes packages and returns violations. The test runs
// every rule twice. In this module, the rule must find nothing. In a small module with a deliberate violation, it
// must find that violation.
//
// The architecture is described in docs/internals/architecture.md. The tables in layers.go and borders.go define it
// exactly.
//
// Nothing imports this package.
package archtest
