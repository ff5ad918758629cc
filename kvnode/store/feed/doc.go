// Package feed is a store's part in watches. A shard's leader serves pages of the shard's history of changes to
// routers (F5 to F7), switches the recording of that history on and off, and bounds its size (F3, F4, F25). The history
// itself is written and read by shard/fsm, and router/internal/request/watch turns pages into events.
//
// A store has one Service, which is safe for concurrent use. A Worker and its replicas belong to one worker of the
// store, and so does a Page until it is passed to a reader. The package sees the store through Host and Request,
// and must not import kvnode/store.
//
//	to change                                      edit
//	whether a page is answered, refused or held    page.go
//	which waiting pages a change wakes             replica.go, parked.go
//	when a shard records; how long a backup holds  replica.go
//	when it keeps values                           page.go, replica.go
//	when the history is trimmed, and how far       trim.go
//	a shard's share of the store's bytes; metrics  service.go
//	a fixed limit or interval                      limits.go
package feed
