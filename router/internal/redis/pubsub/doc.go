// Package pubsub delivers published messages to the subscribers on all routers of a cluster.
//
// A Hub holds the subscriptions of one router, and a queue for each Subscriber. A Mesh runs every operation on its
// own Hub and on those of other routers, and adds up the results. It omits a router only while it holds a lease that
// says that the router has no subscriber for the operation. The comment of [interests] describes that protocol.
//
// Routers also use the Mesh to share scripts, claims and cursors. The Mesh passes those messages to a Handler.
// Reports on the use of quotas travel over the Mesh too.
//
// The package knows neither the Redis protocol nor users: its caller checks rights.
//
//	to change                                       edit
//	the largest name, message or queue; timeouts    limits.go
//	subscriptions and matching                      hub.go
//	a subscriber's queue; evicting slow ones        subscriber.go; hub.go (evictSlowest)
//	what a router announces, and to which routers   interests.go
//	which routers a publisher omits                 lease.go
//	which routers get reports of quota usage        usage.go
//	how long a call waits for other routers         mesh.go (Config)
//	batches, retries and probes to another router   peer.go
//	messages for a router that is not known yet     backlog.go
//	how a router learns that it has lost messages   gap.go
//	which routers may forward; how they are dialed  receive.go; router/peers.go
//	how Sentinel finds a router to be down          sentinels.go
//	the commands and their replies                  router/internal/redis/resp/cmd_pubsub*.go
//	a metric                                        metrics.go
package pubsub
