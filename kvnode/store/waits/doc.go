// Package waits holds the Wait requests at a shard's leader, and answers each once its key has changed (C19). Routers
// build blocking commands such as BLPOP on them, in router/internal/request/dispatch.
//
// A router sends a Wait after a blocking command has found nothing, with the version of the key that it saw. A write
// may have come in between, or may be applied right now. No write is missed, because the worker and the applier each
// publish their own change before they check for the other's:
//
//	worker   registers the Wait, then has a reader compare the key's version
//	applier  commits a batch, then reports its keys if any Wait is registered
//
// A Wait changes no data, and the router runs the command again whatever the response says. So a needless response is
// harmless, and a Wait needs no ReadIndex round, no lock and no log entry. It does not wake a quiesced group. A Wait
// also ends when it times out, when its router cancels it or disconnects, and when the replica stops leading.
//
// A store has one Service, which is safe for concurrent use. A Worker and its replicas belong to one worker of the
// store. The package sees the store through Host and Request, and must not import kvnode/store.
package waits
