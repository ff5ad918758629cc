// Package routes caches which shard owns a key, which store leads it, and that store's
// address.
//
// The cache is an immutable Table behind an atomic pointer, so a lookup costs a load and a
// binary search. The placement driver's route stream and leader hints from stores update it. A
// leader is accepted only if its (generation, term) is newer than the cached one (R40), so
// delayed updates are harmless. In the same way the range version of a hash never falls, whether
// a split becomes known from a store or from the placement driver (split.go, S19). Only a rebuilt
// placement driver can take a route back.
//
// Cache owns the pointer; writers take its lock, readers never do. The package
// imports proto, shard/partition and internal; the placement driver's client
// comes in through Source.
package routes
