// Package client is the client of the placement driver for stores, routers and tools.
//
// A Client starts with a list of endpoints, and learns the other drivers' addresses from them. It sends each call to
// the current leader. A call ends at the latest when its context does. The long-lived streams (Heartbeat,
// WatchRoutes, AttachRouter) reconnect automatically, with bounded backoff. They log each cause of an outage only
// once. Reads and writes of user data must never wait for a driver.
//
// Once a Client knows its cluster ID, it accepts no response or refusal from another cluster's drivers (foreign.go).
//
// This package imports proto and internal. It must not import etcd or the driver's server packages.
//
//	to change                                      edit
//	a fixed limit, timeout or interval             limits.go
//	a call                                         calls.go, placement.go, access.go
//	who may make a call; how one is forwarded      methods.go; forward.go
//	which addresses a tool uses                    find.go
//	default timeouts, message size, keepalive      client.go, limits.go
//	which driver is tried; retries and backoff     leader.go
//	how an error says why no driver answered       conditions.go
//	learning of other drivers; the log of outages  learn.go; outage.go
//	the heartbeat and route streams                streams.go
//	how often a router reports; a store            limits.go; kvnode/report.go
package client
