// Package rest is the router's HTTP API. Keys are resources, values are raw bytes, and
// structured data is JSON.
//
//	GET | PUT | DELETE /v1/kv/{key}    one key; conditions as in HTTP (kv.go)
//	POST /v1/increment/{key}           (kv.go)
//	POST /v1/batch                     many operations in one request (batch.go)
//	GET  /v1/scan                      records in key order, as they come (scan.go)
//	GET  /v1/openapi.json              all of this for programs (openapi.json)
//
// original.go serves the unlisted routes of the original Miruvor. Add routes in routes.go and
// openapi.json, parameters in query.go and conditions in conditions.go. JSON output is in
// text.go and errors.go, metrics in meter.go.
//
// The package reaches the router only through KV. A Server (server.go) owns its listener and
// connections; net/http runs one goroutine per connection.
//
// It imports proto and internal, and nothing else of ours.
package rest
