// Package watch measures many watchers on one router, and on one server of etcd, in one run.
//
// A measurement starts a cluster and writes at a constant rate, first without watchers and then
// with them. Each value names its key, its number among that key's puts, and when it was due. So
// each watcher can tell the delay of an event, and whether one is missing or out of order.
package watch
