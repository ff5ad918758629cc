package listen

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
)

// candidates is the queue of ports that FreePorts tries. A port that was just handed out may still look free, because
// its server has not started yet. So each tried port goes to the back of the queue, and is not offered again soon.
var candidates struct {
	sync.Mutex

	ports []int // in random order; nil before the first call of FreePorts
}

// FreePorts reserves n unused loopback ports. The ports lie below the ephemeral range. Otherwise an outgoing
// connection could take a port while its server restarts.
func FreePorts(n int) ([]int, error) {
	candidates.Lock()
	defer candidates.Unlock()
	if candidates.ports == nil {
		candidates.ports = rand.Perm(max(0, firstOutgoing()-firstPort))
	}
	if len(candidates.ports) == 0 {
		return nil, errors.New("find a free port: the system gives all ports to outgoing connections")
	}
	found := make([]int, 0, n)
	for range min(triesPerPort*n, len(candidates.ports)) {
		if len(found) == n {
			break
		}
		next := candidates.ports[0]
		candidates.ports = append(candidates.ports[1:], next)
		if Reserve(firstPort + next) {
			found = append(found, firstPort+next)
		}
	}
	if len(found) < n {
		return nil, fmt.Errorf("find free ports: only %d of %d from %d on", len(found), n, firstPort)
	}
	return found, nil
}

// firstOutgoing returns the lowest ephemeral port, or Linux's default if the system does not report it.
func firstOutgoing() int {
	first := 32_768
	if text, err := os.ReadFile("/proc/sys/net/ipv4/ip_local_port_range"); err == nil {
		_, _ = fmt.Sscan(strings.TrimSpace(string(text)), &first)
	}
	return first
}
