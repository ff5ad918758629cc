// Package firewall breaks the links from chosen processes to one TCP server on this machine.
//
// A Firewall is a proxy in front of the server. The server advertises the proxy's address, so all clients connect
// through the proxy. They all have the same loopback address, so the proxy looks up which process owns each client's
// socket (owner.go). Unlike packet filters and network namespaces, a proxy needs no privileges.
package firewall
