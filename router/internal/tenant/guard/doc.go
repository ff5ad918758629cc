// Package guard enforces the access policy in a router: authentication, permissions and quotas
// (docs/operations/security.md).
//
// Package internal/security/access defines users, roles and passwords. Package eviction chooses the shards from which
// a cache evicts keys. In this package, an open cluster is one without authentication, and the root is the keyspace
// outside all namespaces.
//
// A Guard holds the last policy that the placement driver sent. A listener creates a Caller for each connection or
// call, and puts it into the requests' context. Every request must pass Caller.Authorize before it goes to a store. A
// request is refused if it has no Caller, if package calls has not admitted its call, or if rights.go does not list its kind.
//
// Each check looks for a new policy, so changes apply to existing connections. Checks take no lock while the policy
// stays the same.
//
//	to change                                       edit
//	a limit, an interval or a timeout               limits.go
//	the rights that a kind of request needs         rights.go (rightsByKind)
//	which writes also need the right to read        rights.go (reveals)
//	rights for scans; for channels                  span.go; rights.go
//	rights on keys that stores do not see           ranges.go
//	who may write the record of the libraries       libraries.go
//	the repeated check of a watch                   watch.go
//	login, logout; credentials or certificate       caller.go
//	a caller's namespace; whether there are any     namespace.go
//	what credentials mean in an open cluster        open.go
//	the namespace that gRPC and HTTP clients select selection.go
//	what the removal of a namespace waits for       namespace_hold.go
//	the pause and the gates of a spreading          spread.go; spread_report.go
//	who may write the records of an etcd            etcd.go
//	what the deletion of a range leaves             deletion.go
//	a namespace whose keys a restore replaces       restoring.go
//	who may view the cluster in the console         standing.go
//	how long logins are remembered; tickets         logins.go
//	the cost of password hashes; how many may wait  internal/security/access/secret.go; authenticator.go there
//	quotas of requests and bytes                    rates.go
//	what they allow to renewals; to large replies   rates_renewal.go; rates_reply.go
//	what a quota of keys or storage refuses         data.go; shard/write/growth.go
//	when their data is counted; waits for a count   data_schedule.go; data_rounds.go
//	how their data is counted                       data_count.go
//	how long a write may wait, and where            data_wait.go
//	which of their spans have counters              data_counters.go
//	what may be written between two counts          data_uncounted.go
//	when the writers of a cache wait                data_cache.go
//	how many pipelined writes share a request       data_pipeline.go
//	the quota of watches                            watch_quota.go
//	how routers share rates and watches             sharing.go
//	a namespace's share of the connections          connections.go; internal/net/listen/shares.go
//	who may set notify-keyspace-events              events.go
//	what a new policy keeps of a quota's usage      account.go
//	when the router refuses all clients             suspension.go; router/config.go (MaxAccessAge)
//	which keys a client is told of                  readable.go
//	who may see which load and users                load.go
//	a metric                                        guard.go
//	which events are audited                        caller.go (refuse); audit.go names the tables
//	an audit line, their rate; roles and grants     internal/security/access
//
// The package must not import the gRPC, Redis or HTTP listeners.
package guard
