// Package workload generates the operations, keys and values of a load, deterministically from
// a seed.
//
//	Keys          index -> key, scattered over the key space
//	Filler        values that do not compress
//	Distribution  which of n keys is asked for: uniform, zipfian, latest
//	Mix           how often each kind of operation comes
//	Population    how many keys there are while inserts go on
//	Generator     all of it together, one for each caller
//
// A Generator belongs to one goroutine; Population is shared. Nothing here
// reads a clock or speaks to a store.
package workload
