// Package hop carries streaming RPCs from routers to stores and between stores. It runs the
// generated gRPC stubs over DRPC's framing instead of HTTP/2.
//
// A message costs two thirds of the CPU that it costs over gRPC, which adds a goroutine
// handoff in each direction. Clients use gRPC. Dialing is in caller.go, accepting in
// server.go, keepalive in heartbeat.go, connections through another store in relay.go. The largest
// message is callstream.MaxMessageBytes.
//
// Each stream has its own TCP connection, with gRPC's credentials. A store needs no extra
// port: it takes connections that begin with DRPC's header over from its gRPC server.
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
//	the timeout of TCP's connect; of a whole dial     limits.go; internal/net/dial
//	how long an idle connection stays                 limits.go
//	how many connections a store relays               relay.go
//	the largest message; the size of a batch          internal/net/callstream/config.go
package hop
