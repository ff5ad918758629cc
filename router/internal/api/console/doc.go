// Package console serves the page at /console/ of a router's HTTP port, and the JSON API behind
// it (docs/operations/console.md).
//
// The page's sources are in web/. Its built form in static/ is committed and embedded, so Go
// builds need no Node.js; `make console` rebuilds it. The API serves only that page, and may change
// with it.
//
// The comment of Console lists the checks of a request. A Console owns the sessions, the last
// state of the cluster and the samples of traffic. Its only goroutine is Run.
//
//	to change                                     edit
//	a route, and who may call it                  routes.go
//	the checks of origin, host and credentials    admit.go
//	login; the number and lifetime of sessions    login.go; sessions.go
//	how often the placement driver is asked       state_cache.go
//	what the page gets to know of the cluster     state.go; internal/adminview
//	the list of events                            events.go
//	the samples behind the charts                 traffic.go
//	an action; load and client connections        actions.go; load.go
//	what the Keys page offers; an etcd's keys     keyspace.go; etcd.go
//	the content security policy; caching          assets.go
//
// The package reaches keys only through the routes of package rest, and through [Etcds].
package console
