// Package hop carries streaming RPCs from routers to stores, and between stores. It runs the generated gRPC stubs
// over DRPC's framing instead of HTTP/2. A message then needs a third less CPU, because gRPC adds a goroutine handoff
// in each direction. Clients still use gRPC.
//
// Each stream has its own TCP connection, with gRPC's credentials. A store needs no extra port. Its gRPC server
// accepts all connections, and this package takes over those that begin with DRPC's header.
//
// caller.go dials, server.go accepts, heartbeat.go detects dead peers, and relay.go connects through another store. A
// message has at most callstream.MaxMessageBytes.
//
//	goroutine                  owns                     ends with
//	reader (per connection)    what was read of it      the connection
//	watcher (per connection)   nothing                  the connection
//	heartbeats, or watch       nothing                  the stream
//	handler (per stream in)    the serving of it        the stream
//
//	to change                                         edit
//	a fixed limit, timeout or interval                limits.go
//	heartbeats, and how many may be missed            heartbeat.go, limits.go
//	when an unused stream has fewer heartbeats        pace.go, limits.go
//	the timeout of TCP's connect; of a whole dial     limits.go; internal/net/dial
//	how long an idle connection stays                 limits.go
//	how many connections a store relays               relay.go
//	the largest message; the size of a batch          internal/net/callstream/config.go
package hop
