// Package events keeps the list that `miructl cluster events` and the console show: the entries of the cluster's
// health, the operations, the administrators' changes and the elections of the last days, each with its beginning and
// end.
//
// The leading placement driver owns one [Log] for its term, feeds it, and saves its changes in etcd (pd/events.go).
// The list only reports, and no decision depends on it. This package has no goroutine, clock or I/O, and imports no
// other package of pd.
//
//	to change                                           edit
//	the length and age of the list; the rate of writes  limits.go
//	which events merge; which are dropped first         log.go
//	which entries of health count as the same           health.go
//	how operations are grouped and described            operations.go
//	the stored form; what a new leader inherits         storage.go
package events
