package resp

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/miruvor/miruvor/router/internal/redis/wire"
)

// This file lets the routers pose as a Redis Cluster with one shard, for a namespace in cluster mode.
//
// One router is listed as the master. It is the same router that Redis Sentinel clients get as their master. The
// other routers are listed as replicas. Without them, a client would have no node to ask after the master fails,
// because libraries forget their configured addresses.
//
// The listed address of each router is a separate port (SentinelMasterAddr), which redirects clients to the master.
// The ordinary Redis port reports the same nodes, but never redirects. So clients with and without cluster support
// can be configured with the ordinary port.

const clusterSlots = 16384

const (
	errNoMasterPort = errNoCluster + ": the namespace is in cluster mode, but this router needs --sentinel-addr and --sentinel-master-addr"
	errNoMaster     = "CLUSTERDOWN no router reaches the stores: see miructl cluster health"
)

// clusterRefusal returns "" if the connection is in cluster mode. Otherwise it returns the error reply for commands
// such as CLUSTER NODES.
func (c *conn) clusterRefusal() string {
	switch n, _ := c.caller.Namespace(); {
	case !n.RedisCluster, c.role.replicaOf != "":
		return errNoCluster
	case c.server.masters == nil:
		return errNoMasterPort
	}
	return ""
}

func (c *conn) inClusterMode() bool { return c.clusterRefusal() == "" }

// redisMode returns the server mode that HELLO and INFO report.
func (c *conn) redisMode() string {
	if c.inClusterMode() {
		return "cluster"
	}
	return "standalone"
}

func (c *conn) infoCluster(_ bool) []string {
	if c.inClusterMode() {
		return []string{"cluster_enabled", "1"}
	}
	return []string{"cluster_enabled", "0"}
}

// redirect returns a MOVED error if the command has keys and another router poses as the Redis Cluster master. It
// returns "" if the command should run here, which includes reads after READONLY.
//
// Any router could run the command, so MOVED serves only to point the client to the master. Without it, a client
// whose master has failed would keep sending each command to a random node.
func (c *conn) redirect(in invocation) string {
	master, own := c.server.masters.Master(c.roleNamespace())
	if own {
		return ""
	}
	runs := []invocation{in}
	if in.cmd.runsQueue {
		runs = c.tx.queue
	}
	for _, run := range runs {
		switch keys := run.cmd.keysOf(run.args); {
		case len(keys) == 0, c.role.readsAnywhere && run.cmd.needs.onlyReads:
		case master == "":
			return errNoMaster
		default:
			return fmt.Sprintf("MOVED %d %s", keySlot(keys[0]), nodeAt(master).endpoint())
		}
	}
	return ""
}

// keySlot returns a key's Redis Cluster slot, from the CRC-16/XMODEM of the key or its hash tag. The slot has nothing
// to do with the key's shard.
func keySlot(key []byte) int64 {
	_, rest, _ := bytes.Cut(key, []byte("{"))
	if tag, _, closed := bytes.Cut(rest, []byte("}")); closed && len(tag) > 0 {
		key = tag
	}
	const polynomial = 0x1021
	var crc uint16
	for _, b := range key {
		crc ^= uint16(b) << 8
		for range 8 {
			crc = crc<<1 ^ (crc>>15)*polynomial
		}
	}
	return int64(crc % clusterSlots)
}

type clusterNode struct {
	id, host string
	port     int64
}

func nodeAt(addr string) clusterNode {
	host, port, _ := net.SplitHostPort(addr)
	number, _ := strconv.ParseInt(port, 10, 64)
	sum := sha256.Sum256([]byte(addr))
	return clusterNode{hex.EncodeToString(sum[:20]), host, number}
}

// endpoint returns host:port. As in Redis, an IPv6 address gets no brackets.
func (n clusterNode) endpoint() string { return n.host + ":" + itoa(n.port) }

// topology describes the routers as the nodes of a Redis Cluster, for the CLUSTER commands of one connection.
type topology struct {
	self  clusterNode
	nodes []clusterNode // the routers that serve clients; the first poses as the Redis Cluster master
}

// ofTopology returns the handler of a CLUSTER subcommand that describes the topology. The handler replies with an
// error while no router has been chosen to pose as the Redis Cluster master.
func ofTopology(write func(topology, *wire.Writer)) func(*conn, *wire.Writer, [][]byte) {
	return func(c *conn, w *wire.Writer, _ [][]byte) {
		master, _ := c.server.masters.Master(c.roleNamespace())
		if master == "" {
			w.Fail(errNoMaster)
			return
		}
		t := topology{nodeAt(c.server.masterAddr), []clusterNode{nodeAt(master)}}
		for _, addr := range c.server.masters.MasterPorts() {
			if addr != master {
				t.nodes = append(t.nodes, nodeAt(addr))
			}
		}
		write(t, w)
	}
}

func (t topology) writeSlots(w *wire.Writer) {
	w.Array(1)
	w.Array(2 + len(t.nodes))
	w.Int(0)
	w.Int(clusterSlots - 1)
	for _, n := range t.nodes {
		w.Array(4)
		w.Text(n.host)
		w.Int(n.port)
		w.Text(n.id)
		w.Dict(0) // the node's additional endpoints, of which there are none
	}
}

func (t topology) writeShards(w *wire.Writer) {
	w.Array(1)
	w.Dict(2)
	w.Text("slots")
	w.Array(2)
	w.Int(0)
	w.Int(clusterSlots - 1)
	w.Text("nodes")
	w.Array(len(t.nodes))
	role := "master"
	for _, n := range t.nodes {
		w.Dict(7)
		for _, text := range []string{"id", n.id, "port"} {
			w.Text(text)
		}
		w.Int(n.port)
		for _, text := range []string{"ip", n.host, "endpoint", n.host, "role", role, "replication-offset"} {
			w.Text(text)
		}
		w.Int(0)
		w.Text("health")
		w.Text("online")
		role = "replica"
	}
}

// writeNodes writes the reply of CLUSTER NODES. It lists this router even while the router does not serve clients,
// because libraries look for the node with the flag "myself".
func (t topology) writeNodes(w *wire.Writer) {
	var text strings.Builder
	for _, n := range t.nodes {
		text.WriteString(t.describe(n))
	}
	if !slices.Contains(t.nodes, t.self) {
		text.WriteString(t.describe(t.self))
	}
	w.Verbatim(text.String())
}

// describe returns a node's line of CLUSTER NODES. There is no cluster bus, so the bus port and the ping and pong
// times are zero.
func (t topology) describe(n clusterNode) string {
	flags, master, slots := "slave", t.nodes[0].id, ""
	if n == t.nodes[0] {
		flags, master, slots = "master", "-", " 0-"+itoa(clusterSlots-1)
	}
	if n == t.self {
		flags = "myself," + flags
	}
	return fmt.Sprintf("%s %s@0 %s %s 0 0 1 connected%s\n", n.id, n.endpoint(), flags, master, slots)
}

func (t topology) writeInfo(w *wire.Writer) {
	w.Verbatim(fmt.Sprintf("cluster_state:ok\r\ncluster_slots_assigned:%d\r\ncluster_slots_ok:%[1]d\r\ncluster_slots_pfail:0\r\ncluster_slots_fail:0\r\n"+
		"cluster_known_nodes:%d\r\ncluster_size:1\r\ncluster_current_epoch:1\r\ncluster_my_epoch:1\r\n", clusterSlots, len(t.nodes)))
}

func (t topology) writeID(w *wire.Writer) { w.Text(t.self.id) }
