package sentinel

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"strconv"
)

// name pairs a Sentinel master name, such as "mymaster", with the namespace that it refers to.
type name struct {
	name, namespace string
	// usesMasterPort is true if Sentinel gives the client Router.MasterAddr instead of the normal Redis port.
	//
	// Each namespace has its own master, and the port takes the namespace from the client's login. So the field is
	// true only if an authenticated client asks about its own namespace.
	usesMasterPort bool
}

// names returns the Sentinel master names that the client may ask for. A client normally sees only its own namespace.
// It sees all namespaces if it is served without credentials, or if it is a user of the root namespace who may
// monitor the cluster.
func (c *conn) names() []name {
	own, known := c.caller.Namespace()
	if !known && !c.isGuest() {
		return nil
	}
	seesAll := c.isGuest() || (own.IsRoot() && c.caller.Monitors())
	home := cmp.Or(own.Name, c.server.config.Self.Namespace)
	// Routers can have an extra Redis port for Sentinel's clients (--sentinel-master-addr). Send authenticated
	// clients there, unless their namespace is in Redis Cluster mode. In that mode, the port would redirect them with
	// MOVED.
	usesMasterPort := !c.isGuest() && !own.RedisCluster
	var names []name
	for _, n := range c.server.config.Guard.Policy().Record().Namespaces {
		if !n.Removing && (seesAll || n.Name == own.Name) {
			names = append(names, name{n.Name, n.Name, usesMasterPort && n.Name == home})
		}
	}
	if !slices.ContainsFunc(names, func(n name) bool { return n.name == DefaultName }) {
		names = append(names, name{DefaultName, home, usesMasterPort})
	}
	return names
}

type master struct {
	name, addr string
	others     []Router // the other Sentinels
	replicas   []string
}

// masters returns what Sentinel reports for the given master names, or for all names if none is given. It omits the
// names that the client may not see. The result is empty while no router is serving clients.
func (c *conn) masters(wanted ...string) (masters []master) {
	names := c.names()
	if len(wanted) > 0 {
		names = slices.DeleteFunc(names, func(n name) bool { return !slices.Contains(wanted, n.name) })
	}
	v := c.server.awaitView(names)
	others := v.routers.others(c.server.config.Self)
	for _, n := range names {
		if addr := v.master(n.namespace); v.routers.serves(addr) {
			masters = append(masters, master{n.name, v.announced(n), others, v.routers.replicas(n, addr)})
		}
	}
	return masters
}

func runMasterAddr(c *conn, args [][]byte) {
	found := c.masters(string(args[2]))
	if len(found) == 0 {
		c.writer.NullArray()
		return
	}
	host, port, _ := net.SplitHostPort(found[0].addr)
	c.writer.Texts([]string{host, port})
}

func runMasters(c *conn, _ [][]byte) {
	masters := c.masters()
	c.writer.Array(len(masters))
	for _, m := range masters {
		writeMaster(c, m)
	}
}

// ofMaster returns the handler of a SENTINEL subcommand that takes a master's name. The handler looks up that master,
// and has the given function write the reply.
func ofMaster(write func(*conn, master)) func(*conn, [][]byte) {
	return func(c *conn, args [][]byte) {
		found := c.masters(string(args[2]))
		if len(found) == 0 {
			c.writer.Fail("ERR No such master with that name")
			return
		}
		write(c, found[0])
	}
}

func writeMaster(c *conn, m master) {
	c.writeInstance(m.name, m.addr, "master",
		"role-reported", "master", "config-epoch", "0", "num-slaves", strconv.Itoa(len(m.replicas)),
		"num-other-sentinels", strconv.Itoa(len(m.others)), "quorum", "1")
}

func writeReplicas(c *conn, m master) {
	host, port, _ := net.SplitHostPort(m.addr)
	c.writer.Array(len(m.replicas))
	for _, addr := range m.replicas {
		c.writeInstance(addr, addr, "slave",
			"role-reported", "slave", "master-link-down-time", "0", "master-link-status", "ok", "master-host", host, "master-port", port,
			"slave-priority", "100", "slave-repl-offset", "0")
	}
}

func writeSentinels(c *conn, m master) {
	c.writer.Array(len(m.others))
	for _, r := range m.others {
		c.writeInstance(runID(r.SentinelAddr), r.SentinelAddr, "sentinel")
	}
}

// writeInstance writes the description of a server. Its first fields are in the same order as in Redis, because the
// Predis client reads them by position.
func (c *conn) writeInstance(name, addr, flags string, more ...string) {
	host, port, _ := net.SplitHostPort(addr)
	fields := append([]string{"name", name, "ip", host, "port", port, "runid", runID(addr), "flags", flags}, more...)
	c.writer.Dict(len(fields) / 2)
	for _, field := range fields {
		c.writer.Text(field)
	}
}

func writeQuorum(c *conn, m master) {
	c.writer.Simple(fmt.Sprintf("OK %d usable Sentinels. Quorum and failover authorization can be reached", len(m.others)+1))
}

func runMyID(c *conn, _ [][]byte) { c.writer.Text(runID(c.server.config.Self.SentinelAddr)) }
