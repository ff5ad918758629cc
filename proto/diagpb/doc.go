// Package diagpb is the protocol for reading a process's diagnostics, as the command "miructl cluster report" does.
// It is generated from diag.proto, and imports no other package of this module.
package diagpb
