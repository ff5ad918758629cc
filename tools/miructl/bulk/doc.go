// Package bulk moves many records between a file and a cluster: Load writes
// them, Verify compares.
//
// Many calls are in flight at a time, in lanes; a key always takes the same
// lane, so the records of one key are written in the order of the file and the
// last one wins. It knows the cluster only through the methods it calls.
//
// The files collection_*.go have what restores and imports share: the writing of a collection in
// pieces and of small ones in batches, their digest, and a temporary file for pieces.
package bulk
