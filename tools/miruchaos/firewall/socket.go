package firewall

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"net"
	"syscall"

	"github.com/mdlayher/netlink"
)

// errClientClosed means that no process holds the other end of a connection any more.
var errClientClosed = errors.New("the client has closed its socket")

// These constants and the three structures below are those of sock_diag(7).
const (
	netlinkSockDiag  = 4
	sockDiagByFamily = 20
	anyState         = math.MaxUint32
	anyCookie        = math.MaxUint64
)

// socketID is the kernel's inet_diag_sockid. Its ports and addresses are in network byte order.
type socketID struct {
	LocalPort, RemotePort [2]byte
	LocalIP, RemoteIP     [16]byte
	Interface             uint32
	Cookie                uint64
}

// socketRequest is the kernel's inet_diag_req_v2.
type socketRequest struct {
	Family, Protocol uint8
	_                [2]byte
	States           uint32
	ID               socketID
}

// socketReply is the kernel's inet_diag_msg.
type socketReply struct {
	_     [4]byte
	_     socketID
	_     [4]uint32
	Inode uint32
}

// clientInode returns the inode of the socket at the client's end of an accepted connection.
//
// It asks the kernel for this one socket instead of searching /proc/net/tcp. Blocked clients reconnect constantly, so
// that file can list tens of thousands of closed sockets. Searching it for each new connection would delay even the
// clients that are not blocked.
func clientInode(accepted net.Conn) (uint32, error) {
	request, err := binary.Append(nil, binary.NativeEndian, socketRequest{
		Family: syscall.AF_INET, Protocol: syscall.IPPROTO_TCP, States: anyState, ID: clientID(accepted),
	})
	if err != nil {
		return 0, err
	}
	data, err := askKernel(request)
	if errors.Is(err, syscall.ENOENT) {
		return 0, errClientClosed
	}
	if err != nil {
		return 0, fmt.Errorf("look up the socket of %s through sock_diag: %w", accepted.RemoteAddr(), err)
	}
	var reply socketReply
	if _, err := binary.Decode(data, binary.NativeEndian, &reply); err != nil {
		return 0, fmt.Errorf("decode the reply of sock_diag: %w", err)
	}
	if reply.Inode == 0 { // the client has closed the socket, and the kernel is still shutting it down
		return 0, errClientClosed
	}
	return reply.Inode, nil
}

// clientID identifies the socket at the client's end of an accepted IPv4 connection, for a lookup in the kernel. The
// ID takes the client's point of view: the client's address is local, and the firewall's is remote.
func clientID(accepted net.Conn) socketID {
	client := accepted.RemoteAddr().(*net.TCPAddr).AddrPort()
	server := accepted.LocalAddr().(*net.TCPAddr).AddrPort()
	id := socketID{Cookie: anyCookie}
	binary.BigEndian.PutUint16(id.LocalPort[:], client.Port())
	binary.BigEndian.PutUint16(id.RemotePort[:], server.Port())
	copy(id.LocalIP[:], client.Addr().Unmap().AsSlice())
	copy(id.RemoteIP[:], server.Addr().Unmap().AsSlice())
	return id
}

// askKernel sends one request of sock_diag and returns the body of its one reply.
func askKernel(request []byte) ([]byte, error) {
	kernel, err := netlink.Dial(netlinkSockDiag, nil)
	if err != nil {
		return nil, err
	}
	defer kernel.Close()
	replies, err := kernel.Execute(netlink.Message{
		Header: netlink.Header{Type: sockDiagByFamily, Flags: netlink.Request},
		Data:   request,
	})
	if err != nil {
		return nil, err
	}
	if len(replies) != 1 {
		return nil, fmt.Errorf("the kernel sent %d replies for one socket", len(replies))
	}
	return replies[0].Data, nil
}
