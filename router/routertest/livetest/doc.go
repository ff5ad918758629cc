// Package livetest runs a whole router over the fake cluster of package routertest, and talks to it
// over gRPC, Redis and HTTP on the loopback address.
//
// It serves the tests of package router and of the components that need a whole router around them,
// such as rpc, scan and watch. It imports all those components, so their tests must be in an external
// test package (package watch_test) to use it. For the same reason it cannot be a part of routertest.
//
// A Fixture belongs to one test, and stops its router when the test ends.
package livetest
