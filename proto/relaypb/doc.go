// Package relaypb is the protocol between routers, generated from relay.proto. It imports no other
// package of this module.
package relaypb
