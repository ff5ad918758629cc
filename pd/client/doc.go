// Package client is the client of the placement driver for stores, routers and tools.
//
// A Client knows several endpoints, learns of others from them, finds the one that leads, and
// follows it when it moves. Calls are bounded by their context; the calls that run for the
// life of a process (Heartbeat, WatchRoutes, AttachRouter) reconnect by themselves, with
// bounded backoff, and log the cause of an outage once rather than once per attempt. Nothing
// on the data path may wait for any of them.
//
// A Client that is bound to a cluster accepts no response and no refusal from a
// placement driver of another cluster (foreign.go).
//
// It imports proto and internal, nothing of the placement driver itself: in
// particular no etcd.
//
//	to change                                      edit
//	a fixed limit, timeout or interval             limits.go
//	a call                                         calls.go, placement.go, access.go
//	who may make a call; how one is forwarded      methods.go; forward.go
//	which addresses a tool uses                    find.go
//	default timeouts, message size, keepalive      client.go, limits.go
//	which driver is tried; retries and backoff     leader.go
//	learning of other drivers; the log of outages  learn.go; outage.go
//	the heartbeat and route streams                streams.go
//	how often a router reports; a store            limits.go; kvnode/report.go
package client
