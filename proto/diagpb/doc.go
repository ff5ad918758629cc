// Package diagpb is the protocol with which miructl cluster report reads the state of processes, generated
// from diag.proto. It imports no other package of this module.
package diagpb
