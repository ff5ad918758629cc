// Package livetest runs a whole router over the fake cluster of package routertest. It talks to the router over gRPC,
// Redis and HTTP through package nettest, so a test can run in real or in virtual time.
//
// It is for the tests of package router, and of components such as rpc, scan and watch. It imports all of them. To
// avoid import cycles, it is separate from routertest, and only external test packages such as watch_test can use it.
//
// A Fixture belongs to one test, and stops its router when the test ends.
package livetest
