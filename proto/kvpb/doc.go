// Package kvpb is the protocol of clients, routers and stores. To change a message, edit kv.proto and run make proto.
// To add an error reason, edit kv.proto and reasons.go and run go generate, which writes docs/reference/errors.md.
// Routers retry a refusal only if router/routing/retry/decide.go lists its reason. The only package of this module
// that kvpb imports is proto/metapb.
package kvpb
