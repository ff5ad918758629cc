package listen

import (
	"fmt"
	"net"
	"sync"
)

// reservations holds the UDP sockets with which Reserve marks ports as taken, oldest first.
var reservations struct {
	sync.Mutex

	sockets []net.PacketConn
}

// Reserve reserves all the given loopback ports, or none if one is in use. A server that starts late or restarts then
// finds its port free.
//
// A reservation excludes all other callers of Reserve, even in other processes. An unrelated program can still take
// the port. The server then fails to listen.
//
// Reserve holds the UDP port with the same number as a lock, so the TCP port stays usable. The reservation ends when
// the process exits, or after maxReservations newer reservations.
func Reserve(ports ...int) bool {
	var sockets []net.PacketConn
	for _, port := range ports {
		socket, err := reserveOne(port)
		if err != nil {
			closeSockets(sockets)
			return false
		}
		sockets = append(sockets, socket)
	}
	reservations.Lock()
	defer reservations.Unlock()
	reservations.sockets = append(reservations.sockets, sockets...)
	surplus := max(0, len(reservations.sockets)-maxReservations)
	closeSockets(reservations.sockets[:surplus])
	reservations.sockets = reservations.sockets[surplus:]
	return true
}

// reserveOne reserves a TCP port. It first binds the UDP port with the same number, which all callers use as a lock.
// It then listens briefly on the TCP port, to check that it is free.
//
// The lock must come first. If another caller has reserved the port, the brief check could keep that caller's server
// from starting.
func reserveOne(port int) (net.PacketConn, error) {
	addr := fmt.Sprintf("127.0.0.1:%d", port)
	socket, err := net.ListenPacket("udp", addr)
	if err != nil {
		return nil, err
	}
	l, err := net.Listen("tcp", addr)
	if err != nil {
		_ = socket.Close()
		return nil, err
	}
	_ = l.Close() // an error is harmless, because the listener only tested the port
	return socket, nil
}

func closeSockets(sockets []net.PacketConn) {
	for _, socket := range sockets {
		_ = socket.Close() // an error is harmless, because the socket never sent data
	}
}
