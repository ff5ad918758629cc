// Package resptest runs a resp.Server on top of a fake router, for the tests of the packages "resp", "commands" and
// "eval". A test starts a server with Serve or Dial and talks to it over loopback. The server stops when the test
// ends.
//
// store.go has the fake router, server.go starts servers, client.go sends commands and checks replies, and guard.go
// has users, namespaces and quotas. Only tests may import the package.
package resptest
