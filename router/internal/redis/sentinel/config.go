package sentinel

import (
	"crypto/tls"
	"time"

	"github.com/miruvor/miruvor/internal/process/memory"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// DefaultName is the master name that the examples for Redis Sentinel use. A client that asks for it gets the master
// of its own namespace.
const DefaultName = "mymaster"

const (
	// refreshInterval is how often Sentinel rereads the list of serving routers. If a master drops out of that list,
	// clients get the event +switch-master within this time.
	refreshInterval = 100 * time.Millisecond
	// maxViewAge is how long this router trusts its view without a refresh. It must be well below 3 s, because the
	// other routers replace a master that has been silent for that long.
	maxViewAge = time.Second
	// maxHandover is how long Server.Master waits at most for a newly chosen master to learn of its role. Routers
	// exchange their votes for masters every 500 ms, and a handover takes two exchanges.
	maxHandover = 1500 * time.Millisecond
	// ioTimeout bounds a handshake, the wait for the rest of a command, and each write. Idle
	// connections stay open.
	ioTimeout = 30 * time.Second
	// acceptPause is the pause after a failure to accept a connection, such as when all file descriptors are in use.
	acceptPause = 50 * time.Millisecond
	// maxCommandBytes bounds the size of one Sentinel command. A login with the longest password fits. No memory is
	// reserved for such small commands, because the limit on connections already bounds their total size.
	maxCommandBytes = 8 << 10
	// maxSubscriptions bounds the subscriptions of one connection. It is enough to subscribe to every kind of event
	// that Redis Sentinel has.
	maxSubscriptions = 64
	maxChannelBytes  = 128
)

// Config configures a Server. All fields but TLS, NoPassword and Memory are required.
type Config struct {
	// Self is this router.
	Self Router
	// Routers returns the routers that serve clients now, which may or may not include this router. The function must
	// not block. Its second result says whether the list is up to date. If it is not, the masters do not change,
	// and clients that ask for a master wait.
	Routers func() (serving []Report, current bool)
	// AwaitRouters blocks while a starting router is still learning about the other routers. Sentinel calls it before
	// telling a client which router is the master.
	AwaitRouters func()
	// Guard authenticates clients, and provides the list of namespaces.
	Guard *guard.Guard
	TLS   *tls.Config
	// NoPassword serves clients without credentials as if they were users of the root namespace.
	NoPassword bool
	// MaxClients bounds the connections. Further ones get an error and are closed.
	MaxClients int
	// Memory makes the connections count against the router's overall memory limit.
	Memory memory.Accounts
}
