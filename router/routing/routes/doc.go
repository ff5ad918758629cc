// Package routes caches which shard owns a key, which store leads that shard, and that store's address.
//
// The cache is an immutable Table behind an atomic pointer, so a lookup costs a load and a binary search. Updates
// come from the placement driver's route stream and from the leader hints of stores. A leader is accepted only if its
// generation and term are newer than the cached ones (R40), so delayed updates are harmless. Likewise, a route is
// never replaced by one with a lower range version, whether a store or the placement driver reports a split
// (split.go, S19). The cache returns to older routes only if the placement driver's records were rebuilt.
//
// Cache owns the pointer; writers take its lock, readers never do. The package imports proto, shard/partition and
// internal; the placement driver's client comes in through Source.
package routes
