// Package loadpb is the protocol by which routers report their load and their client connections,
// generated from load.proto. It imports no other package of this module.
package loadpb
