package netnstest

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

const (
	mtu = 9000
	// maxDelayed bounds the packets on their way to one host from other zones. Further ones are lost.
	maxDelayed = 4096
	// An IPv4 packet has its version in the upper half of byte 0, and its destination in bytes 16 to 19.
	headerBytes, lastOfDestination = 20, 19
	// ownNumber ends the address of the test's own namespace, which belongs to no zone.
	ownNumber = 254
)

// Network connects hosts in zones. The test's process carries their packets between TUN devices, so the delay needs
// no netem in the kernel.
type Network struct {
	t     *testing.T
	delay time.Duration
	hosts [256]atomic.Pointer[Host] // by the last byte of the address
	added int
	loops sync.WaitGroup
}

// Host is a network namespace with one address.
type Host struct {
	IP, Zone string
	// Packets counts the packets that the host has sent and received. BytesToOtherZones counts what it has sent there.
	Packets, BytesToOtherZones atomic.Int64
	// Unplugged makes the network lose all packets from and to the host.
	Unplugged atomic.Bool

	device  *os.File
	delayed chan packet
}

type packet struct {
	bytes []byte
	due   time.Time
}

// NewNetwork returns a network in which a packet between two zones takes the given time. Call it after [Enter].
func NewNetwork(t *testing.T, delay time.Duration) *Network {
	n := &Network{t: t, delay: delay}
	t.Cleanup(n.loops.Wait)
	own := n.attach(ownNumber, "")
	n.sh(`mount -t tmpfs tmpfs /run; mount -t tmpfs tmpfs /dev/shm
		ip link set lo up; ip address add $1/24 dev $1; ip link set $1 up mtu $2`, own.IP, fmt.Sprint(mtu))
	return n
}

// AddHost adds a host to a zone.
func (n *Network) AddHost(zone string) *Host {
	n.added++
	h := n.attach(n.added, zone)
	n.sh(`ip netns add $1; ip link set $1 netns $1
		ip -n $1 link set lo up; ip -n $1 address add $1/24 dev $1; ip -n $1 link set $1 up mtu $2`, h.IP, fmt.Sprint(mtu))
	return h
}

// Command returns the program and the arguments that run a program on the host, under the same process ID.
func (h *Host) Command(path string, args []string) (string, []string) {
	return "nsenter", append([]string{"--net=/run/netns/" + h.IP, path}, args...)
}

// attach creates a host's device, which is named after its address.
func (n *Network) attach(number int, zone string) *Host {
	h := &Host{IP: fmt.Sprint("192.0.2.", number), Zone: zone, delayed: make(chan packet, maxDelayed)}
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	n.must(err)
	request, err := unix.NewIfreq(h.IP)
	n.must(err)
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
	n.must(unix.IoctlIfreq(fd, unix.TUNSETIFF, request))
	h.device = os.NewFile(uintptr(fd), h.IP)
	n.hosts[number].Store(h)
	closed := make(chan struct{})
	n.t.Cleanup(func() {
		close(closed)
		_ = h.device.Close()
	})
	n.loops.Go(func() { n.forward(h) })
	n.loops.Go(func() { h.receiveDelayed(closed) })
	return h
}

// forward carries a host's packets until its device is closed.
func (n *Network) forward(from *Host) {
	buffer := make([]byte, mtu)
	for {
		size, err := from.device.Read(buffer)
		if err != nil {
			return
		}
		if size < headerBytes || buffer[0]>>4 != 4 {
			continue
		}
		to := n.hosts[buffer[lastOfDestination]].Load()
		if to == nil || to.Unplugged.Load() || from.Unplugged.Load() {
			continue
		}
		from.Packets.Add(1)
		if from.Zone == to.Zone || from.Zone == "" || to.Zone == "" {
			to.receive(buffer[:size])
			continue
		}
		from.BytesToOtherZones.Add(int64(size))
		select {
		case to.delayed <- packet{bytes.Clone(buffer[:size]), time.Now().Add(n.delay)}:
		default:
		}
	}
}

func (h *Host) receiveDelayed(closed <-chan struct{}) {
	for {
		select {
		case <-closed:
			return
		case p := <-h.delayed:
			time.Sleep(time.Until(p.due))
			h.receive(p.bytes)
		}
	}
}

func (h *Host) receive(packet []byte) {
	h.Packets.Add(1)
	_, _ = h.device.Write(packet) // a device that is down loses the packet
}

func (n *Network) sh(script string, args ...string) {
	n.t.Helper()
	if out, err := exec.Command("sh", append([]string{"-ec", script, "sh"}, args...)...).CombinedOutput(); err != nil {
		n.t.Fatalf("%s: %v\n%s", script, err, out)
	}
}

func (n *Network) must(err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatalf("create a TUN device: %v", err)
	}
}
