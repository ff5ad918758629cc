// Package watch sends the changes of keys to their watchers (docs/internals/watch.md).
//
// A page is a batch of one shard's changes. A token encodes a watch's position in each shard, from which a client can
// resume. The state is the set of current records that a watch may send before any change. This package neither
// records changes, which the stores do, nor reconnects, which router/client does.
//
// Hub.Watch runs one watch for the gRPC and HTTP listeners, and Hub.Serve runs many on one stream. Hub.Follow passes
// the changes of a namespace to another part of the router.
//
//	store ─ page ─> cursor ─ index ─> the queues of matching watches ─> Sink
//	                  └─> ring <─ watches that are behind
//
// A cursor follows one range of hashes for all watches, on a goroutine of its own. A watch runs on its caller's
// goroutine, or on that of its stream. Locks are taken in this order: Hub.mu, cursor.mu, index.mu, watch.mu,
// shared.mu. No other lock is taken under interest.mu or surveys.mu.
//
//	to change                                     edit
//	a limit, timeout or interval                  config.go
//	which keys a request selects                  selection.go
//	how a watch begins; its state                 start.go
//	reading the positions "now"                   positions.go
//	which changes a cursor asks for               interest.go, cursor.go
//	the router's own watch of a namespace         namespace.go
//	how it resumes; when it has caught up         resume.go
//	queues; catching up; when a token is sent     watch.go, parts.go
//	whole commits                                 commits.go
//	a token for the state of a snapshot           origin.go
//	messages, their memory; reading values        deliver.go; values.go
//	following a shard; the pages that are kept    cursor.go; ring.go
//	how often a cursor asks for a page            pace.go, config.go
//	many watches on one stream                    shared.go, shared_member.go, shared_batch.go
//	what a watch is charged                       memory.go
//	finding the watches of a key                  index.go
//	tokens for idle watches; requests to stores   hub.go
//	the format of a token; a metric               token.go, token_pack.go; metrics.go
//	who may resume from a token                   token_issuer.go
//
// The package knows no listener and must not import one.
package watch
