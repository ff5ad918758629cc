package resp

import (
	"cmp"
	"context"
	"net"
	"sync/atomic"
)

// This file decides whether a router presents itself to Redis clients as a master or as a replica.
//
// Every router serves every key, but a client's writes stay in order only if it sends them all to one router. The
// client library StackExchange.Redis remembers former masters, and alternates between all servers that call
// themselves a master. So Sentinel announces a separate port, which calls itself a master on only one router at a
// time:
//
//	port          calls itself a master                     for the clients that
//	Redis port    always                                    choose their routers themselves
//	master port   while Sentinel names it for a namespace   ask for the master
//	replica port  never                                     ask for a replica
//
// Libraries read the role when they connect. So the master port closes a connection whose client relies on an
// outdated role, as Redis does in a failover.

const errReplaced = "READONLY another router has become the master, and the command has not run: ask Sentinel, and connect again"

// Masters knows which router is announced to Redis Sentinel clients as the master of each namespace.
type Masters interface {
	// Master returns the address of the router that Sentinel announces as a namespace's master, or "" if there is
	// none. The result "own" is true if this router is the master. The call may block.
	Master(namespace string) (addr string, own bool)
	// MasterPorts returns one address for each router that serves clients: the address that Sentinel would announce
	// if that router were the master.
	MasterPorts() []string
	// Changes returns a channel that receives a value whenever the result of Master may have changed.
	Changes() <-chan struct{}
}

// port says which listener has accepted a connection. The zero value is the Redis port.
type port struct {
	// followsSentinel is true for the port that Sentinel gives to clients who ask for the master. On this port, the
	// router calls itself a master only while Sentinel announces it as one.
	followsSentinel bool
	// replicaOf is set on the port where the router always presents itself as a Redis replica. It is the master
	// address that ROLE and INFO report there.
	replicaOf string
}

// connRole is a connection's state for presenting the router to the client as a Redis master or replica.
type connRole struct {
	port

	// readsAnywhere is set by READONLY. In cluster mode, reads are then not redirected to the master.
	readsAnywhere bool
	// assumed records whether the client believes this router to be a Redis master or a replica. It is set once the
	// client has asked for the role, or has used the router as its master. It stays nil unless the client has
	// connected to the port that Sentinel announces for masters.
	assumed atomic.Pointer[assumedRole]
}

type assumedRole struct {
	namespace string
	master    bool
}

// FollowMasters tells the server how to look up which router Sentinel announces as the master. The argument self is
// the address that Sentinel announces for this router. Call this method before the server accepts any connection.
func (s *Server) FollowMasters(m Masters, self string) { s.masters, s.masterAddr = m, self }

// ServeAsMaster is like Serve, but for the port to which Sentinel sends clients while this router is the master.
// Whenever the router's role changes between master and replica, it disconnects the clients that still assume the old
// role.
func (s *Server) ServeAsMaster(ctx context.Context, l net.Listener) error {
	ended := make(chan error, 1)
	go func() { ended <- s.accept(ctx, l, port{followsSentinel: true}) }()
	for {
		select {
		case <-s.masters.Changes():
			for _, c := range s.list() {
				c.closeIfOutdated()
			}
		case err := <-ended:
			return err
		}
	}
}

// ServeAsReplica is like Serve, but for the replica port. On that port the router calls itself a replica of the
// server at the given master address.
func (s *Server) ServeAsReplica(ctx context.Context, l net.Listener, master string) error {
	return s.accept(ctx, l, port{replicaOf: master})
}

// closeIfOutdated closes the connection if this router's Redis role is no longer the one that the client assumes. It
// does nothing while the server stops, because Server.Stop lets the commands finish before it closes the connection.
func (c *conn) closeIfOutdated() {
	assumed := c.role.assumed.Load()
	if assumed == nil {
		return
	}
	if _, own := c.server.masters.Master(assumed.namespace); own != assumed.master && !c.server.stopping.Load() {
		c.Kill()
	}
}

// checkRole refuses a command if its client believes that this router is the master, but Sentinel now announces
// another router. It returns the error reply or "".
//
// This matters after the router's process was paused, because old commands may still wait in its sockets. They must
// not overwrite what their clients have since written through the new master.
func (c *conn) checkRole(in invocation) string {
	// Let commands such as AUTH through even if this router is not the master. Each namespace has its own master, and
	// a login may still change the namespace.
	if !c.role.followsSentinel || in.cmd.needs.public {
		return ""
	}
	if c.inClusterMode() {
		return c.redirect(in)
	}
	namespace := c.roleNamespace()
	_, own := c.server.masters.Master(namespace)
	assumed := c.role.assumed.Load()
	if assumed != nil && assumed.namespace != namespace {
		assumed = nil
		c.role.assumed.Store(nil)
	}
	switch {
	case assumed == nil && own:
		c.role.assumed.Store(&assumedRole{namespace, true})
	case assumed != nil && assumed.master && !own:
		c.quit = true
		return errReplaced
	}
	return ""
}

// roleNamespace returns the name of the connection's namespace. Callers need it to look up the router's Redis role,
// because each namespace has its own master. They cannot use c.namespace, which is out of date between a login and
// the next command.
func (c *conn) roleNamespace() string {
	n, _ := c.caller.Namespace()
	return cmp.Or(n.Name, c.server.config.Namespace)
}

// replicaOf returns "" if the router presents itself to this connection as a Redis master. If it presents itself as a
// replica, the result is the master's address.
func (c *conn) replicaOf() string {
	if !c.role.followsSentinel {
		return c.role.replicaOf
	}
	master, own := c.server.masters.Master(c.roleNamespace())
	if own {
		return ""
	}
	// A router that knows no master must not claim to be the master, so it reports itself as a replica of its own
	// address.
	return cmp.Or(master, c.server.masterAddr)
}

// reportRole returns the role for ROLE and INFO: "" for a master, or the master's address for a replica. Clients
// remember that answer, so the method also arranges for the connection to close when the role changes.
//
// HELLO reports the role too, but does not use this method. Even libraries that ignore the role send HELLO, and they
// would be disconnected needlessly when this router becomes the master.
func (c *conn) reportRole() (master string) {
	master = c.replicaOf()
	// Remember the reported role, to close the connection when the role changes. Redis Cluster clients do not need
	// that, because MOVED tells them of a new master.
	if c.role.followsSentinel && !c.inClusterMode() {
		c.role.assumed.Store(&assumedRole{c.roleNamespace(), master == ""})
		// Close the connection if the router has just switched between master and replica. ServeAsMaster normally
		// does this. But it would have skipped this connection if the switch came before the line above.
		c.closeIfOutdated()
	}
	return master
}
