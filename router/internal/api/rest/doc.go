// Package rest is the router's HTTP API. Keys are resources, values are raw bytes, and
// structured data is JSON.
//
//	GET | PUT | DELETE /v1/kv/{key}    one key; conditions as in HTTP (kv.go)
//	POST /v1/increment/{key}           (kv.go)
//	GET  /v1/collection/{key}          the elements of a collection, in pieces (collection.go)
//	POST /v1/batch                     many operations in one request (batch.go)
//	POST /v1/txn                       comparisons and two branches, atomically (txn.go)
//	GET  /v1/scan                      records in key order, as they come (scan.go)
//	GET  /v1/watch                     changes, as server-sent events (watch.go)
//	GET  /v1/openapi.json              all of this for programs (openapi.json)
//
// The package reaches the store only through KV. A Server owns its listener and connections;
// net/http runs one goroutine per connection. The comment of handler lists the steps of a request.
//
//	to change                                    edit
//	a route                                      routes.go and openapi.json; tests compare them
//	a route of the original Miruvor              original.go
//	a setting or its default                     config.go; those with a flag: router/config.go
//	default connections, memory of all bodies    internal/process/memory/router.go
//	the longest timeout; the largest value       query.go; shard/command/limits.go
//	a URL parameter; If-Match, If-None-Match     query.go; conditions.go
//	an operation of a batch or transaction       operation.go, operation_body.go
//	a batch's body size; its operations          config.go; operation_body.go, shard/command/limits.go
//	how a body is read; its encoding and digest  body.go; content.go
//	how JSON is parsed; written                  decode.go; text.go, encode.go
//	the form of an error; its status             errors.go; proto/kvpb
//	what the console gets from this server       console.go
//	authentication; a metric                     auth.go; meter.go
package rest
