// Package enginetest is the suite that every engine must pass: the contract of
// shard/engine as tests.
//
// Run takes an Opener, an empty store that can be opened again and again, and checks every method against a
// sorted model. Script is for crashes: it writes a sequence of batches that each leave a recognisable state, so
// a test can kill the writer anywhere and say afterwards which batches survived. Bench measures what a storage
// node does most.
//
// Only tests import this package.
package enginetest
