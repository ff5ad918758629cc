// Package load tells operators who causes load (docs/operations/console.md).
//
// A Recorder samples the requests of one router and keeps its slow ones. Connections lists its
// clients. The Service reports both to a caller: it removes what the caller may not see, asks the
// other routers with the caller's credentials, and merges their responses. So each router checks
// rights for itself, and sends nothing that the caller could not ask it for directly.
//
//	to change                                   edit
//	the rate of samples; the time they cover    recorder.go
//	which keys a request counts for             request.go
//	how many keys are tracked; their eviction   keys.go
//	who may see what                            report.go, slow.go; router/internal/tenant/guard/load.go
//	the size and traffic of a namespace         namespace.go; router/internal/tenant/keycount
//	what the placement driver learns            traffic.go
//	how responses of routers are added up       merge.go
//	how other routers are asked; the timeout    peers.go
//	the limits on lists; filters                service.go; filter.go
//	what is known of a connection               connections.go; router/internal/redis/resp/cmd_client_kill.go
//
// The package knows no listener and must not import one.
package load
