package eval

import (
	"log/slog"
	"time"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/work"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/optimistic"
	"github.com/miruvor/miruvor/router/internal/redis/pubsub"
	"github.com/miruvor/miruvor/router/internal/redis/script"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/router/internal/tenant/fairlru"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// Config connects an Evaluator to its Redis server. All fields but Account are required.
type Config struct {
	// Mesh carries messages between the routers. They use it to share their scripts.
	Mesh *pubsub.Mesh
	// Runner runs the jobs. The Evaluator also forwards to it the claims that routers announce.
	Runner *optimistic.Runner
	// Budget limits the memory of the replies that jobs hold. The memory limit of a script is also derived from the
	// budget's size.
	Budget *budget.Budget
	// Buffers limits the memory of the MONITOR output that jobs collect. A line that does not fit is skipped.
	Buffers *budget.Budget
	// Account counts the memory of running scripts towards the router's overall memory limit. It may be nil.
	Account *budget.Account
	// CacheBytes limits each of the two parts of the script cache: the scripts from SCRIPT LOAD, and all other
	// scripts.
	CacheBytes int
	// MaxMonitorBytes limits the size of the MONITOR output that one job collects while it runs.
	MaxMonitorBytes int
	// RunTime is the time limit for one run of a script, or of a command that the router computes itself, such as
	// SORT.
	RunTime time.Duration
	// RetryTime limits how long a job is retried after conflicts.
	RetryTime time.Duration
	// RequestTimeout returns the timeout of an ordinary request. A job has at least as much time.
	RequestTimeout func() time.Duration
	// Read sends a get under the router's own identity, and waits for the response.
	Read func(*kvpb.Request) *kvpb.Response
	// Sample records one of a job's requests in the router's load statistics.
	Sample func(caller *guard.Caller, r *kvpb.Request, response *kvpb.Response, extra work.Units)
	// Log receives what scripts write with redis.log.
	Log *slog.Logger
}

// Evaluator holds what all scripts of one router share: the Lua engine and the script cache. It is safe
// for concurrent use.
type Evaluator struct {
	config   Config
	engine   *script.Engine
	scripts  *sharedScripts
	catalogs *catalogCache
}

// New returns an Evaluator with an empty script cache. Routers exchange scripts and claims over c.Mesh. The caller
// must pass each such incoming message to Evaluator.Serve.
func New(c Config) *Evaluator {
	scripts := newSharedScripts(c.Mesh, c.CacheBytes)
	return &Evaluator{
		config:   c,
		engine:   script.NewEngine(script.Config{Log: c.Log, Timeout: c.RunTime, MaxBytes: script.MaxBytesWithin(c.Budget.Max), Account: c.Account}),
		scripts:  scripts,
		catalogs: &catalogCache{scripts: &scripts.scriptCache, items: map[catalogID]*fairlru.Item[*cachedCatalog]{}},
	}
}

// Load implements SCRIPT LOAD: it compiles a script, and sends its source to all routers. The owner is the user who
// loads the script. The script counts towards that user's share of the cache.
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

// Exists reports whether any router has cached a script. The argument is the script's SHA-1 in hexadecimal.
func (e *Evaluator) Exists(sha []byte) bool {
	return len(sha) == shaLength && e.scripts.exists(wire.Lower(sha))
}

// Flush implements SCRIPT FLUSH. It empties the script caches of all routers.
func (e *Evaluator) Flush() { e.scripts.flush() }

// CachedScripts counts the scripts in this router's cache.
func (e *Evaluator) CachedScripts() int64 { return e.scripts.count() }

// KillSlow implements SCRIPT KILL. It aborts the scripts on this router that have run for longer than killAfter, and
// reports whether there were any.
func (e *Evaluator) KillSlow() bool { return e.engine.Kill(killAfter) }

// KillSlowFunctions is KillSlow for FUNCTION KILL.
func (e *Evaluator) KillSlowFunctions() bool { return e.engine.KillFunctions(killAfter) }

// KillAll aborts every script and function that is running on this router.
func (e *Evaluator) KillAll() {
	e.engine.Kill(0)
	e.engine.KillFunctions(0)
}

// Session creates the jobs of one connection. It is immutable, so the jobs use it from any goroutine.
type Session struct {
	evaluator *Evaluator
	// caller is the connection's user.
	caller *guard.Caller
	conn   Conn
}

// NewSession returns the Session of a connection.
func (e *Evaluator) NewSession(caller *guard.Caller, conn Conn) *Session {
	return &Session{evaluator: e, caller: caller, conn: conn}
}
