// Package loadpb is the protocol by which routers report their load and their client connections,
// generated from load.proto apart from traffic.go.
package loadpb
