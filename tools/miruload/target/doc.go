// Package target speaks to the stores that can be loaded: Miruvor through its
// Go client or through plain gRPC, etcd and Redis through their own clients, and
// Oxia through its gRPC protocol.
//
// Each is used the way its makers advise, so that what is compared is stores
// and not clients. A KV is one connection; it is safe for concurrent use.
// Nothing here measures.
package target
