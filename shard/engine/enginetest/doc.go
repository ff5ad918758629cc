// Package enginetest is the test suite that every implementation of shard/engine must pass.
//
// The function Run checks every method of an engine against a simple model. It takes an Opener, which can open the
// same storage repeatedly. The type Script generates numbered batches for crash tests, so that a test can kill the
// writer at any point and then tell which batches survived. The function Bench measures the most common operations.
//
// Only tests import this package.
package enginetest
