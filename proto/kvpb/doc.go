// Package kvpb is the protocol of clients, routers and stores. To change a message, edit
// kv.proto and run make proto. To change an error, edit reasons.go and run go generate, which
// writes docs/errors.md. Of this module it imports only proto/metapb.
package kvpb
