// Package waits holds the Wait requests at a shard's leader, and answers each once its key has changed (C19). Routers
// build blocking commands such as BLPOP on them, in router/internal/request/dispatch.
//
// A router sends a Wait when a blocking command has found nothing. The Wait carries the version of the key that the
// router saw. A write may race with the Wait, but is never missed, because of the order of these steps:
//
//	worker   registers the Wait, then has a reader compare the key's version
//	applier  commits a batch, then reports its keys if any Wait is registered
//
// A Wait changes no data, and the router runs the command again whatever the response says. So a needless response is
// harmless, and a Wait needs no ReadIndex round, no lock and no log entry. It does not wake a quiesced group. If the
// key does not change, the Wait ends when it times out, when its router cancels it or disconnects, or when the
// replica stops leading.
//
// A store has one Service, which is safe for concurrent use. A Worker and its replicas belong to one worker of the
// store. The package sees the store through Host and Request, and must not import kvnode/store.
package waits
