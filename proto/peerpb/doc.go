// Package peerpb is the protocol between stores. Generated from peer.proto.
package peerpb
