package guard

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/miruvor/miruvor/internal/keyspace/plainkeys"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/internal/security/tlsconfig"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/protocol"
	"github.com/miruvor/miruvor/shard/command"
)

// Caller is the client of a connection or call. It is safe for concurrent use.
//
// A Caller keeps its credentials, and checks them again whenever the access policy changes. As long as they are
// valid, the client need not log in again. The first check after a change may wait for a password to be hashed.
//
// Many methods take an argument "action", which names the command or call in the audit log.
type Caller struct {
	guard      *Guard // nil if the caller's permissions do not depend on the policy
	protocol   *protocol.Protocol
	remote     fmt.Stringer
	view       atomic.Pointer[view]
	connection *Connection // may be nil
	// ClaimConnection counts a connection towards its namespace's connection limit. "claimed" is the caller's view at
	// that time. ClaimConnection needs to act again only if a login or a new policy has replaced the view.
	claimed atomic.Pointer[view]

	defaultNamespace string  // the namespace for a caller that has none of its own
	writerEpoch      uint64  // the epoch that was passed to ForWriter
	writesFor        *Caller // the client for which ForWriter was called

	selection *selection   // the namespace and database that were passed to Select; may be nil
	fullKeyAt atomic.Int64 // the Unix time at which noteFullKeys last recorded the caller
	// fullKeys is set by SelectFullKeys.
	fullKeys bool
	// derivesKeys says that the client has presented plainkeys.DerivedAgent.
	derivesKeys bool
	// restores says that the client has presented an agent that may write libraries.
	restores bool
	// These are set by MarkAdmitted and GrantRecords.
	admitted, hasRecords atomic.Bool
	// own is set by SelectOwn at the first request.
	own atomic.Pointer[Caller]
	// reply is used only by a Caller that serves one call.
	reply reply

	mu          sync.Mutex // held while the caller's cached permissions (view) are recomputed
	credentials *access.Credentials
	unchecked   bool                // the credentials are from LoginLater, and have not been checked yet
	failedLogin *access.Credentials // see keepFailedLogin
	certificate *x509.Certificate
	verified    bool // the client has a certificate of the cluster's CA, which may be that of a node
}

// view caches a caller's permissions, namespace and quotas. It is immutable, and is replaced when the cluster's
// access policy changes.
type view struct {
	state    *state
	fromMs   int64 // Unix time before which a refusal does not hold, in case the clock steps back
	untilMs  int64 // Unix time at which these permissions expire; zero means never
	err      error // if not nil, all the caller's requests are refused with this error
	login    access.Login
	user     *access.User // if this field and err are both nil, the caller may do everything
	accounts []*account   // the quotas that the caller's requests are charged to

	namespace *pdpb.Namespace // nil stands for the root namespace

	// These fields are set if the caller has selected a namespace or database. They hold the selected namespace, and
	// the translation between the client's keys and the stored keys.
	selected *pdpb.Namespace
	keys     *plainkeys.Keyspace
}

var errNoPolicy = errors.New("this router has no routes yet: is a placement driver running?")

// NewCaller returns a caller without credentials.
func (g *Guard) NewCaller(p *protocol.Protocol, remote fmt.Stringer) *Caller {
	return &Caller{guard: g, protocol: p, remote: remote}
}

// Protocol returns the protocol that the client speaks.
func (c *Caller) Protocol() *protocol.Protocol { return c.protocol }

// MarkAdmitted lets the dispatcher accept the caller's requests. Only calls.Row calls it, and the Redis listener, which
// admits each command by its own table.
func (c *Caller) MarkAdmitted() {
	if !c.admitted.Load() {
		c.admitted.Store(true)
	}
}

// CheckAdmitted refuses a caller whose listener has skipped the admission of its call.
func (c *Caller) CheckAdmitted() *kvpb.ErrorDetail {
	if c.admitted.Load() {
		return nil
	}
	return kvpb.Detail(kvpb.Reason_REASON_PERMISSION_DENIED, "the router did not admit the call of this request: report this as a bug")
}

// Present records the credentials that a client has presented: its TLS certificate and its Authorization header.
// Either may be missing. It does not block. A header takes precedence over a certificate, even if the header's
// credentials are wrong.
func (c *Caller) Present(connection *tls.ConnectionState, header string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	peer := tlsconfig.PeerOf(connection)
	c.verified = peer.Verified
	if peer.Verified && !peer.Node {
		c.certificate = connection.PeerCertificates[0]
	}
	if header != "" {
		credentials, _ := access.ParseHeader(header) // a malformed header gives empty credentials, which match no user
		c.credentials = &credentials
	}
	c.view.Store(nil)
}

// Login replaces the caller's credentials if the new credentials are valid. It checks them even while authentication
// is off.
func (c *Caller) Login(action string, credentials access.Credentials) *kvpb.ErrorDetail {
	s := c.guard.state.Load()
	v := &view{err: errNoPolicy}
	if s.policy != nil || s.suspension != nil {
		v = c.guard.identify(s, &credentials, nil)
	}
	if v.err != nil {
		c.keepFailedLogin(s, credentials)
		return c.refuseCaller(v, action, "")
	}
	c.setCredentials(&credentials)
	return nil
}

// SaveLogin saves the client's current credentials, and returns a function that restores them.
func (c *Caller) SaveLogin() (restore func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	credentials := c.credentials
	return func() { c.setCredentials(credentials) }
}

// LoginLater saves credentials that arrive before the router has received the list of users. They grant nothing until
// they have been checked against that list. If they turn out to be wrong, they are discarded.
func (c *Caller) LoginLater(credentials access.Credentials) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.credentials, c.unchecked = &credentials, true
	c.view.Store(nil)
}

// Logout forgets the caller's password or token. A client certificate, if there is one, still identifies the caller.
func (c *Caller) Logout() { c.setCredentials(nil) }

func (c *Caller) setCredentials(credentials *access.Credentials) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.credentials, c.unchecked, c.failedLogin = credentials, false, nil
	c.refresh()
}

// refresh checks the credentials again, and publishes the result. The lock c.mu must be held.
func (c *Caller) refresh() *view {
	v := c.selectedView()
	c.view.Store(v)
	if c.connection != nil && v.err == nil {
		c.connection.Login.Store(&v.login)
	}
	return v
}

// Authenticate refuses a caller that has no access at all, for example because its credentials are wrong or
// missing.
func (c *Caller) Authenticate(action, target string) *kvpb.ErrorDetail {
	if v := c.current(); v.err != nil {
		return c.refuseCaller(v, action, target)
	}
	return nil
}

// Err returns why the caller has no access, such as access.ErrNoCredentials, or nil if it has access. Unlike
// Authenticate, it writes nothing to the metrics or the audit log.
func (c *Caller) Err() error { return c.current().err }

// Name returns the caller's user name, or access.DefaultUser if none is known. It uses the cached result of the last
// authentication, and so does not block.
func (c *Caller) Name() string {
	if v := c.view.Load(); v != nil && v.login.User != "" {
		return v.login.User
	}
	return access.DefaultUser
}

func (c *Caller) current() *view {
	v := c.view.Load()
	if c.guard == nil || (v != nil && v.state == c.guard.state.Load() && v.inForce(c.guard.now)) {
		return v
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.refresh()
}

// inForce runs for every request, so it reads the clock only for a view that depends on the time.
func (v *view) inForce(now func() time.Time) bool {
	return (v.fromMs == 0 || v.fromMs <= now().UnixMilli()) && (v.untilMs == 0 || now().UnixMilli() < v.untilMs)
}

// resolve checks the client's credentials, and returns what the client may do under the current policy. The lock c.mu
// must be held.
func (c *Caller) resolve() *view {
	for {
		s := c.guard.state.Load()
		switch {
		case s.suspension != nil:
			return &view{state: s, err: s.suspension}
		case s.policy == nil:
			return &view{state: s, err: errNoPolicy}
		case !s.policy.Enabled():
			if refused := c.refuseStranger(s); refused != nil {
				return refused
			}
			return c.withDefault(c.openView(s))
		}
		v := c.guard.identify(s, c.credentials, c.certificate)
		if c.unchecked && !errors.Is(v.err, access.ErrBusy) && !errors.Is(v.err, ErrBehind) {
			c.unchecked = false
			if v.err != nil {
				c.refuseCaller(v, "auth", "")
				c.credentials = nil
				continue
			}
		}
		// Accept a successful login only if the access policy is still the same, and otherwise check again. Hashing a
		// password is slow, and permissions may have been revoked meanwhile.
		if v.err != nil || s == c.guard.state.Load() {
			return c.withDefault(v)
		}
	}
}

func (g *Guard) identify(s *state, credentials *access.Credentials, certificate *x509.Certificate) *view {
	if s.suspension != nil {
		return &view{state: s, err: s.suspension}
	}
	v := &view{state: s}
	var id access.Identity
	if credentials == nil {
		id = s.policy.Certificate(certificate)
	} else {
		id, v.err = g.authenticate(s, *credentials)
		if errors.Is(v.err, access.ErrBadCredentials) && g.mayLack(s, credentials) {
			v.err = ErrBehind
		}
		// Record only the name of an existing user. Any other name may be a password that was typed in the wrong
		// place.
		if s.policy.User(credentials.User) != nil {
			v.login.User = credentials.User
		}
	}
	now := g.now()
	if v.err == nil {
		v.user, v.err = s.policy.Resolve(id, now)
	}
	switch {
	case v.err == nil:
		v.login = access.Login{User: v.user.Name(), TokenName: id.TokenName}
		v.untilMs = id.ExpiresAtMs
		v.namespace = v.user.Namespace()
		v.accounts = s.accountsFor(v.accountNames()...)
	case errors.Is(v.err, access.ErrBusy):
		v.fromMs = now.UnixMilli()
		v.untilMs = v.fromMs + busyPause.Milliseconds()
	case id.ExpiresAtMs != 0:
		v.fromMs = min(id.ExpiresAtMs, now.UnixMilli())
	}
	return v
}

// refuseCaller returns the error for a client that has no access at all. It derives the error from v.err, which holds
// the reason.
func (c *Caller) refuseCaller(v *view, action, target string) *kvpb.ErrorDetail {
	switch {
	case errors.Is(v.err, errNoPolicy), errors.Is(v.err, ErrBehind), v.state != nil && v.state.suspension != nil:
		return kvpb.Detail(kvpb.Reason_REASON_NOT_READY, "%v", v.err)
	case errors.Is(v.err, ErrStranger):
		return c.refuse(v, causeCredentials, action, target, kvpb.Detail(kvpb.Reason_REASON_PERMISSION_DENIED, "%v", v.err))
	case errors.Is(v.err, ErrNoNamespace):
		return kvpb.Detail(kvpb.Reason_REASON_PERMISSION_DENIED, "%v", v.err)
	case kvpb.DetailOf(v.err) != nil: // the selected namespace or database was refused
		return proto.CloneOf(kvpb.DetailOf(v.err))
	case errors.Is(v.err, access.ErrBusy):
		d := kvpb.Detail(kvpb.Reason_REASON_BUSY, "%v", v.err)
		d.RetryAfterMs = uint32(busyPause.Milliseconds())
		return d
	}
	return c.refuse(v, causeCredentials, action, target, kvpb.Detail(kvpb.Reason_REASON_UNAUTHENTICATED, "%v", v.err))
}

// refuse counts a refusal, writes a line to the audit log, and returns d.
func (c *Caller) refuse(v *view, cause, action, target string, d *kvpb.ErrorDetail) *kvpb.ErrorDetail {
	if c.guard != nil {
		c.guard.refusals.WithLabelValues(cause).Inc()
		c.record(v, access.Event{Action: action, Target: target, Outcome: access.Refused, Cause: d.Message})
	}
	return d
}

// AuditRefusal counts and records a refusal that another component has decided.
func (c *Caller) AuditRefusal(action, cause string) {
	c.refuse(c.current(), causeRights, action, "", kvpb.Detail(kvpb.Reason_REASON_PERMISSION_DENIED, "%s", cause))
}

type callerKey struct{}

// With returns a context for the requests of a caller.
func With(ctx context.Context, c *Caller) context.Context {
	return context.WithValue(ctx, callerKey{}, c)
}

// Trusted returns a context for the router's own requests, which need no rights and use no quota.
func Trusted(ctx context.Context) context.Context { return With(ctx, fixed(nil)) }

// ForWriter returns a context for the writes of a copy, into a standby or behind a gate. They need no permissions and
// use no quota, because the originals were checked. Shards accept them only with the writer's current epoch.
func ForWriter(ctx context.Context, epoch uint64) context.Context {
	c := fixed(nil)
	c.writerEpoch, c.writesFor = epoch, From(ctx)
	return With(ctx, c)
}

// ForRecall returns a context for a write that has no effect, and only asks for its stored outcome (G9).
func ForRecall(ctx context.Context) context.Context { return ForWriter(ctx, command.RecallEpoch) }

// WriterEpoch returns the epoch that was passed to ForWriter, or zero for an ordinary caller.
func (c *Caller) WriterEpoch() uint64 { return c.writerEpoch }

// From returns the Caller that a context carries. If the context has none, From returns a Caller whose requests are
// all refused.
func From(ctx context.Context) *Caller {
	if c, ok := ctx.Value(callerKey{}).(*Caller); ok {
		return c
	}
	return fixed(errors.New("the router did not identify the caller of this request: report this as a bug"))
}

// noProtocol is the protocol of the router's own requests.
var noProtocol = &protocol.Protocol{}

func fixed(err error) *Caller {
	c := &Caller{protocol: noProtocol}
	c.MarkAdmitted()
	c.view.Store(&view{err: err})
	return c
}
