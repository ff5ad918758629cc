package sentinel

import (
	"crypto/tls"
	"time"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// DefaultName is the master's name in Redis's examples. Here the name stands for the client's own namespace.
const DefaultName = "mymaster"

const (
	// refreshInterval bounds the delay of +switch-master after a router is known to be down.
	refreshInterval = 100 * time.Millisecond
	// maxViewAge is how long the router's master port trusts the choice of masters after the last refresh. This time
	// is well below the 3 s of silence after which the other routers replace this router as master.
	maxViewAge = time.Second
	// maxHandover bounds the wait for a new master to accept its role. That takes two probes of 500 ms.
	maxHandover = 1500 * time.Millisecond
	// ioTimeout bounds a handshake, the wait for the rest of a command, and each write. Idle
	// connections stay open.
	ioTimeout = 30 * time.Second
	// acceptPause is the pause after a failure to accept a connection, such as when all file descriptors are in use.
	acceptPause = 50 * time.Millisecond
	// maxCommandBytes is large enough for a login with the longest password. It is below budget.FreeBytes, the size
	// up to which a command needs no memory budget, so MaxClients alone bounds the memory.
	maxCommandBytes = 8 << 10
	// maxSubscriptions bounds the subscriptions of a connection. Redis Sentinel has fewer kinds of events than this.
	maxSubscriptions = 64
	maxChannelBytes  = 128
)

// Config configures a Server. All fields but TLS, NoPassword and Account are required.
type Config struct {
	// Self is this router.
	Self Router
	// Routers returns the routers that serve clients now, which may or may not include this router. The function must
	// not block. Its second result says whether the list is up to date. If it is not, the masters do not change,
	// and clients that ask for a master wait.
	Routers func() (serving []Report, current bool)
	// AwaitRouters delays the first clients until the other routers are known.
	AwaitRouters func()
	// Guard identifies clients, and has the namespaces.
	Guard *guard.Guard
	// TLS, if set, encrypts the connections.
	TLS *tls.Config
	// NoPassword serves clients without credentials as if they were users of the root namespace.
	NoPassword bool
	// MaxClients bounds the connections. Further ones get an error and are closed.
	MaxClients int
	// Account puts the connections under the router's memory ceiling. It may be nil.
	Account *budget.Account
}
