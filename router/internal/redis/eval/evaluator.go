package eval

import (
	"log/slog"
	"time"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/optimistic"
	"github.com/miruvor/miruvor/router/internal/redis/pubsub"
	"github.com/miruvor/miruvor/router/internal/redis/script"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// Config connects an Evaluator to its Redis server. All fields but Account are required.
type Config struct {
	// Mesh carries the operations by which the routers share their scripts.
	Mesh *pubsub.Mesh
	// Runner runs the jobs. The Evaluator passes it the claims that arrive from the Mesh.
	Runner *optimistic.Runner
	// Budget is charged for the replies that jobs hold. Its size also sets the memory limit of a script.
	Budget *budget.Budget
	// Buffers is charged for the lines that jobs keep for MONITOR. A line that does not fit is skipped.
	Buffers *budget.Budget
	// Account counts the memory of running scripts towards the router's overall memory limit. It may be nil.
	Account *budget.Account
	// CacheBytes bounds the size of the cached scripts from SCRIPT LOAD. The same bound applies separately to all
	// other cached scripts.
	CacheBytes int
	// MaxMonitorBytes bounds the lines that one job keeps for MONITOR.
	MaxMonitorBytes int
	// RunTime bounds one run of a script or of a composed command.
	RunTime time.Duration
	// RetryTime bounds the retries of a job after conflicts.
	RetryTime time.Duration
	// RequestTimeout returns the timeout of an ordinary request. A job has at least as much time.
	RequestTimeout func() time.Duration
	// Sample reports a request of a job to the statistics of the load.
	Sample func(caller *guard.Caller, key []byte, r *kvpb.Request, response *kvpb.Response)
	// LimitErrors lists the error replies that a command of the kind Local gives when it hits a limit of the router.
	// Unlike an ordinary error, such a reply aborts and rolls back a script that writes or publishes. The type
	// runLimits explains why.
	LimitErrors []string
	// Log receives what scripts write with redis.log.
	Log *slog.Logger
}

// Evaluator holds what all scripts of one router share: the Lua engine and the script cache. It is safe
// for concurrent use.
type Evaluator struct {
	config  Config
	engine  *script.Engine
	scripts *sharedScripts
}

// New returns an Evaluator with an empty script cache. The caller must pass the operations that arrive from
// Config.Mesh to the method Serve.
func New(c Config) *Evaluator {
	return &Evaluator{
		config:  c,
		engine:  script.NewEngine(script.Config{Log: c.Log, Timeout: c.RunTime, MaxBytes: script.MaxBytesWithin(c.Budget.Max), Account: c.Account}),
		scripts: newSharedScripts(c.Mesh, c.CacheBytes),
	}
}

// Load is SCRIPT LOAD: it compiles a script, and sends its source to all routers. The script counts
// towards the owner's share of the cache.
func (e *Evaluator) Load(owner string, source []byte) (sha string, err error) {
	s, err := e.scripts.add(owner, source, true)
	if err != nil {
		return "", err
	}
	return s.SHA, nil
}

// Compile caches a script on this router only, as EVAL does.
func (e *Evaluator) Compile(owner string, source []byte) error {
	_, err := e.scripts.add(owner, source, false)
	return err
}

// Exists reports whether any router has the script with a SHA-1 in hexadecimal.
func (e *Evaluator) Exists(sha []byte) bool {
	return len(sha) == shaLength && e.scripts.exists(wire.Lower(sha))
}

// Flush is SCRIPT FLUSH: it empties the caches of all routers.
func (e *Evaluator) Flush() { e.scripts.flush() }

// CachedScripts counts the scripts in this router's cache.
func (e *Evaluator) CachedScripts() int64 { return e.scripts.count() }

// KillSlow is SCRIPT KILL: it aborts this router's slow scripts, and reports whether there were any.
func (e *Evaluator) KillSlow() bool { return e.engine.Kill(killAfter) }

// KillAll aborts every script that is running on this router.
func (e *Evaluator) KillAll() { e.engine.Kill(0) }

// Session creates the jobs of one connection. It is immutable, so the jobs use it from any goroutine.
type Session struct {
	evaluator *Evaluator
	// caller is the connection's user, with its permissions and quotas.
	caller *guard.Caller
	conn   Conn
}

// NewSession returns the Session of a connection.
func (e *Evaluator) NewSession(caller *guard.Caller, conn Conn) *Session {
	return &Session{evaluator: e, caller: caller, conn: conn}
}
