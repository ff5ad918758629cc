package resp

import (
	"cmp"
	"context"
	"net"
	"sync/atomic"
)

// Every router serves every key, but a client's writes stay in order only if it sends them all to one router.
// StackExchange.Redis remembers former masters, and alternates between all servers that call themselves a master. So
// Sentinel announces a separate port, which calls itself a master on only one router at a time:
//
//	port          calls itself a master                     for the clients that
//	Redis port    always                                    choose their routers themselves
//	master port   while Sentinel names it for a namespace   ask for the master
//	replica port  never                                     ask for a replica
//
// Libraries read the role when they connect. So the master port closes a connection whose client relies on an
// outdated role, as Redis does in a failover.

const errReplaced = "READONLY another router has become the master, and the command has not run: ask Sentinel, and connect again"

// Masters knows which router Sentinel names for each namespace.
type Masters interface {
	// Master returns the address of a namespace's master, or "" if there is none. The second result says whether this
	// router is the master. The call may block.
	Master(namespace string) (addr string, own bool)
	// MasterPorts returns the master port of each router that serves clients.
	MasterPorts() []string
	// Changes returns a channel that receives a value whenever the result of Master may have changed.
	Changes() <-chan struct{}
}

// port says which listener has accepted a connection. The zero value is the Redis port.
type port struct {
	followsSentinel bool   // true on the port that Sentinel announces as the master's
	replicaOf       string // on the replica port, the address of the master that the port reports
}

// connRole is what a connection knows of its router's role.
type connRole struct {
	port

	// readsAnywhere is set by READONLY. In cluster mode, reads are then not redirected to the master.
	readsAnywhere bool
	// assumed is the role that the client believes this router to have. It is nil unless the client is connected to
	// the master port and relies on a role.
	assumed atomic.Pointer[assumedRole]
}

type assumedRole struct {
	namespace string
	master    bool
}

// FollowMasters prepares the port that Sentinel announces as the master's. The second argument is the address at
// which clients reach that port. Call this method before the server accepts any connection.
func (s *Server) FollowMasters(m Masters, self string) { s.masters, s.masterAddr = m, self }

// ServeAsMaster is like Serve, but for the port that Sentinel announces as the master's. When the master changes, it
// closes the connections whose clients rely on the old role.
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

// closeIfOutdated closes the connection if its client relies on a role that this router no longer has. It leaves
// the connections of a stopping server to Stop, which lets their commands end.
func (c *conn) closeIfOutdated() {
	assumed := c.role.assumed.Load()
	if assumed == nil {
		return
	}
	if _, own := c.server.masters.Master(assumed.namespace); own != assumed.master && !c.server.stopping.Load() {
		c.Kill()
	}
}

// checkRole is called before each command, and returns the error reply or "". If this process was paused and another
// router became the master meanwhile, old commands may still wait in its sockets. checkRole refuses them, because
// they could overwrite what their clients have since written through the new master.
func (c *conn) checkRole(in invocation) string {
	// Commands such as AUTH are not checked, because a login may change the namespace, and with it the master.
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

// roleNamespace returns the namespace whose master decides the connection's role. It does not use c.namespace,
// which is updated only by the next command after a login.
func (c *conn) roleNamespace() string {
	n, _ := c.caller.Namespace()
	return cmp.Or(n.Name, c.server.config.Namespace)
}

// replicaOf returns the master's address if the connection's port calls itself a replica, or else "".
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

// reportRole returns the master's address if this port calls itself a replica, or else "". It also records that the
// client now relies on that role. ROLE and INFO use this method, because clients remember their replies. HELLO does
// not: libraries that ignore the role send HELLO too, and may connect just before this router becomes the master.
func (c *conn) reportRole() (master string) {
	master = c.replicaOf()
	if c.role.followsSentinel && !c.inClusterMode() { // cluster clients learn of a change by MOVED
		c.role.assumed.Store(&assumedRole{c.roleNamespace(), master == ""})
		// ServeAsMaster may have checked this connection just before the assumed role was set above, so check again.
		c.closeIfOutdated()
	}
	return master
}
