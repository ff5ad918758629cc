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

// Reserve reserves all the given loopback ports, or none if one is in use. Other callers of Reserve cannot get these
// ports, even in other processes. A server that starts late or restarts therefore finds its port free. A program that
// does not call Reserve may still take a port, which the server then reports when it tries to listen.
//
// A reservation is a UDP socket with the port's number, which is never read and leaves the TCP port free. It lasts
// until the process ends, or has made maxReservations further reservations.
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

// reserveOne reserves a port number by binding it for UDP. It then listens briefly on the TCP port, to check that the
// port is free.
//
// The order matters. If another caller has reserved the port, even a brief listener could keep that caller's server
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
