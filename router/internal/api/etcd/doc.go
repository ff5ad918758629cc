// Package etcd serves etcd's v3 API. Each etcd is a namespace of one shard, whose records and log command are those of
// shard/etcd, here called "core". A router keeps only caches, so any router serves any call (docs/internals/etcd.md).
//
// A handler first calls [Server.admit], and gets the caller's [space]. It writes by sending the command. It reads the
// records itself with a [reader], also for the results of a write.
//
//	to change                                         edit
//	a default or a limit of the port                  config.go
//	the admission of a call; a response's header      server.go
//	logins; what a client without one gets            login.go
//	the permissions of a call; its audit line         rights.go; rights_audit.go
//	when streams and waiting calls end                server_lasting.go
//	a method, its JSON path, or its refusal           listener_methods.go
//	the port and TLS; gRPC's limits                   listener.go; listener_grpc.go
//	which server gets a connection                    listener_opening.go
//	HTTP's limits; gRPC through a proxy               listener_http.go
//	when a client that does not read is closed        listener_pace.go
//	JSON and the pages for probes; its streams        gateway.go; gateway_exchange.go
//	Status, members, alarms; Lock and Election        status.go; lock.go, lock_observe.go
//	the metrics of calls; what miructl top shows      metrics.go; load.go
//	the metrics of a tenant; of its certificates      metrics_tenants.go; metrics_certificates.go
//	snapshot save                                     snapshot.go
//	the requests to the stores                        cluster.go
//	the head, its stamp; sending a command            space.go
//	what clients get at a skipped revision            space_skips.go
//	the compaction at a full quota                    space_quota.go
//	a tenant's shares; the waits for a rate quota     space_shares.go
//	which of etcd's errors a client gets              errors.go
//	Put, DeleteRange, Compact; their validation       kv.go; kv_check.go
//	a limit of reads                                  kv_limits.go
//	Txn; the memory and the limits of its parts       txn.go; txn_parts.go
//	the options of a Range; RangeStream               range.go; range_stream.go
//	reading keys at a revision; a reply's memory      range_cursor.go; range_reader.go
//	the counts of paged lists                         counts.go
//	fetching values; their cache                      values.go; values_cache.go
//	a limit of watches; retries within streams        watch.go
//	the requests of a watch stream; progress          watch_stream.go; watch_progress.go
//	what a watch is charged; a full router            watch_room.go
//	how watches that are behind catch up              watch_search.go
//	what a response of events holds; its memory       watch_delivery.go
//	when changes are read; the check for a leader     watch_follower.go
//	reading and keeping events; finding watches       watch_events.go; watch_index.go
//	what the console reads                            browse.go
//	the calls on leases                               lease.go
//
// The package must not import another listener.
package etcd
