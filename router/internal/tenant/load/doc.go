// Package load shows which keys, prefixes, users and clients cause a cluster's load (docs/operations/console.md).
//
// A Recorder samples one router's requests, and remembers slow requests. The type Connections lists that router's
// clients. The Service collects this information from all routers, and merges it. It forwards the caller's
// credentials, so each router checks the permissions and returns only what the caller may see.
//
//	to change                                   edit
//	the rate of samples; the time they cover    recorder.go
//	what a sample is counted for                window.go
//	which keys a request counts for             request.go; router/internal/api/etcd/load.go
//	the work of a call with many requests       internal/work/tally.go; router/internal/redis/resp/load.go
//	how many keys are tracked; their eviction   keys.go
//	who may see what                            report.go, slow.go; router/internal/tenant/guard/load.go
//	the size and traffic of a namespace         namespace.go; router/internal/tenant/keycount
//	what the placement driver learns            traffic.go
//	how responses of routers are added up       merge.go
//	how other routers are asked; the timeout    peers.go
//	the limits on lists; filters                service.go; filter.go
//	what is known of a connection               connections.go; router/internal/redis/resp/cmd_client_kill.go
//
// The package must not import the gRPC, Redis or HTTP listeners.
package load
