package resp

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/miruvor/miruvor/internal/budget"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// These error texts are the same as in Redis, because clients match on them.
const (
	errWrongPass  = "WRONGPASS invalid username-password pair or user is disabled."
	errNoPassword = "ERR AUTH <password> called without any password configured for the default user. Are you sure your configuration is correct?"
)

// needs says which checks a command must pass, apart from rights on keys and channels. With the zero value, the
// client only has to be authenticated.
type needs struct {
	public    bool // the command runs without authentication
	admin     bool
	metered   bool // the command counts towards the rate quotas
	onlyReads bool
}

// classify fills in c.needs, which says what permissions and quotas apply to the command. It derives them from the
// command's flags and options. It also classifies each subcommand.
func (c *command) classify() {
	usesData := c.HasFlag("write") || c.HasFlag("readonly") || c.Group == "scripting"
	c.needs = needs{
		public:    c.HasFlag("no_auth"),
		admin:     c.adminOnly || (c.HasFlag("admin") && !c.anyUser),
		metered:   c.metered || (usesData && !c.adminOnly),
		onlyReads: c.HasFlag("readonly"),
	}
	for i := range c.subs {
		c.subs[i].classify()
	}
}

// handshake completes the TLS handshake, if any, and records the client's certificate in c.caller.
func (c *conn) handshake() error {
	secure, ok := c.net.(*tls.Conn)
	if !ok {
		return nil
	}
	ctx, cancel := context.WithTimeout(c.ctx, c.server.config.CommandTimeout)
	defer cancel()
	if err := secure.HandshakeContext(ctx); err != nil {
		return err
	}
	state := secure.ConnectionState()
	c.caller.Present(&state, "")
	return nil
}

// limitCommands sets the largest size of the next command. A client without credentials may send only small commands,
// so that it cannot use up the memory that all clients share.
func (c *conn) limitCommands() {
	c.reader.Limit = wire.MaxCommandBytes
	c.reader.OverLimit = wire.ErrCommandTooLarge
	switch err := c.caller.Err(); {
	case err == nil:
	case c.server.config.Guard.Policy() == nil, c.server.config.Guard.Suspension() != nil, errors.Is(err, guard.ErrBehind):
		c.reader.Limit = budget.FreeBytes
		c.reader.OverLimit = fmt.Errorf("LOADING %w", err)
	case errors.Is(err, access.ErrNoCredentials):
		c.reader.Limit = budget.FreeBytes
		c.reader.OverLimit = errNoAuth
	case errors.Is(err, guard.ErrStranger):
		c.reader.Limit = budget.FreeBytes
		c.reader.OverLimit = fmt.Errorf("NOPERM %w", err)
	}
}

// admit checks the permissions for a command that the client has sent, and charges it to the user's rate quotas. It
// returns the error reply or nil. It stands in for calls.Row, because a login or a MULTI changes what later commands need.
func (c *conn) admit(cmd *command, args [][]byte) error {
	if errText := c.permitCommand(cmd); errText != "" {
		c.quit = c.mustReconnect()
		return commands.Plain(errText)
	}
	c.caller.MarkAdmitted()
	// Count the connection against its namespace's connection limit. Skip that for commands that need no login, such
	// as AUTH, because a login may still change the namespace.
	if !cmd.needs.public {
		if errText := c.claimSlot(); errText != "" {
			// Close the connection. If the refused command was MULTI, the commands after it could otherwise run
			// outside any transaction.
			c.quit = true
			return commands.Plain(errText)
		}
	}
	if err := c.followNamespace(cmd); err != nil {
		return err
	}
	if errText := c.checkRole(invocation{cmd, args}); errText != "" {
		return commands.Plain(errText)
	}
	// Check the rights to a script's declared keys before it runs. Otherwise a script that declares a forbidden key
	// could still write its other keys, or delay the scripts of users who do have a right to that key.
	if cmd.runsScript {
		if d := c.caller.AuthorizeDeclared(cmd.Name, c.database.Keys(cmd.keysOf(args))); d != nil {
			return commands.Denial(d)
		}
	}
	// Inside MULTI, check the command before it is queued, because a refusal must fail the whole transaction.
	if c.tx.open || cmd.permitChannels != nil {
		if err := c.permit(c.database, cmd, args, c.batchWait()); err != nil {
			return err
		}
	}
	c.noteQueueKeys(cmd, args)
	if !cmd.needs.metered || !c.caller.Metered() {
		return nil
	}
	return commands.Plain(c.charge(cmd, args))
}

// mustReconnect reports whether the connection must close after a command has failed authentication. It must close in
// two cases:
//   - The credentials were revoked. Connection pools log in only when they connect, so they need a new connection.
//   - The router is temporarily unable to check credentials. The failed command may be a MULTI. If the connection
//     stayed open, the next commands could succeed and run outside any transaction.
func (c *conn) mustReconnect() bool {
	err := c.caller.Err()
	return errors.Is(err, access.ErrBadCredentials) || errors.Is(err, access.ErrBusy) || errors.Is(err, guard.ErrBehind) ||
		c.server.config.Guard.Suspension() != nil
}

// charge counts a command towards the user's rate quotas, and returns the error reply or "". Once the quotas have
// admitted one command of a MULTI, the later commands are counted but never refused. Otherwise a long transaction
// could never succeed, because each attempt would use up the quota halfway through.
func (c *conn) charge(cmd *command, args [][]byte) string {
	keys := max(1, len(cmd.keysOf(args)))
	bytes := commands.ArgBytes(args)
	if c.tx.admitted() {
		c.caller.ChargeMore(keys, bytes)
		return ""
	}
	return commands.RefusalText(c.caller.Charge(func() (string, int, int) { return cmd.Name, keys, bytes }))
}

// admitted reports whether any queued command of this transaction has already passed the rate quotas. It searches
// from the end of the queue, so that repeated calls do not scan the same commands again.
func (t *transaction) admitted() bool {
	for _, in := range slices.Backward(t.queue) {
		if in.cmd.needs.metered {
			return true
		}
	}
	return false
}

// permit checks all permissions for a command before its store requests are built. It returns the error reply or nil.
//
// The argument "wait" limits how long the check of the storage quota may block. Any goroutine may call permit, but
// each must pass its own guard.Wait.
func (c *conn) permit(db *commands.Database, cmd *command, args [][]byte, wait *guard.Wait) error {
	if errText := c.permitCommand(cmd); errText != "" {
		return commands.Plain(errText)
	}
	if cmd.permitChannels != nil {
		return cmd.permitChannels(c, args[1:])
	}
	if cmd.Plan == nil {
		return nil
	}
	p := commands.Planner{Name: cmd.Name, Database: db}
	cmd.Plan(&p, args)
	return commands.Plain(commands.Authorize(c.caller, cmd.Name, p.Requests, false, wait))
}

// permitCommand checks that the user may run a command, whatever its keys and channels are. It returns the error
// reply or "".
func (c *conn) permitCommand(cmd *command) string {
	switch {
	case cmd.needs.public:
		return ""
	case cmd.needs.admin && (!cmd.ownOnly || !c.inNamespace()):
		return commands.RefusalText(c.caller.AuthorizeAdmin(cmd.Name))
	}
	d := c.caller.Authenticate(cmd.Name, "")
	if d.GetReason() == kvpb.Reason_REASON_NOT_READY && cmd.HasFlag("loading") && !c.server.config.Guard.Enabled() {
		return "" // Allow commands such as INFO, which clients poll to learn when the router is ready.
	}
	return commands.RefusalText(d)
}

// permitRequests checks the permissions and quotas for all requests of a command before any request starts, so a
// refused command has no effect.
func (c *conn) permitRequests(name string, requests []commands.KeyRequest) string {
	if len(requests) > 0 {
		c.quotaDelay.key = requests[0].Key
	}
	return commands.Authorize(c.caller, name, requests, false, c.batchWait())
}

// batchWait returns the guard.Wait to use in the storage quota checks of the current batch. A check may have to wait
// until the stored data has been measured. Checks that share a guard.Wait can share one measurement. Only the
// connection's goroutine may call batchWait.
func (c *conn) batchWait() *guard.Wait {
	if c.quotaWait.Arrived.IsZero() {
		c.quotaWait = guard.Wait{Arrived: time.Now(), Pacer: &c.quotaDelay}
	}
	return &c.quotaWait
}

func runAuth(c *conn, w *wire.Writer, args [][]byte) {
	errText := commands.ErrSyntax
	switch len(args) {
	case 2:
		credentials := access.Credentials{Secret: string(args[1])}
		errText = c.login("auth", credentials)
		if errText == errWrongPass && c.server.ignores(credentials) {
			errText = errNoPassword
		}
	case 3:
		errText = c.login("auth", access.Credentials{User: string(args[1]), Secret: string(args[2])})
	}
	if errText != "" {
		w.Fail(errText)
		return
	}
	w.OK()
}

// login changes the connection's user. After a failure, a connection that has a user keeps it.
func (c *conn) login(action string, credentials access.Credentials) string {
	defer c.checkTrackingRights()
	defer c.recordNamespace()
	p := c.server.config.Guard.Policy()
	if p == nil && (credentials.User == "" || credentials.User == access.DefaultUser) {
		// The router has not received the access policy yet. Accept the credentials now, and check them when the
		// policy arrives. A refusal would make the client give up, although the cluster might not even need
		// authentication.
		c.caller.LoginLater(credentials)
		return ""
	}
	namesUser := (credentials.User != "" && credentials.User != access.DefaultUser) || access.IsToken(credentials.Secret)
	if p == nil || p.Enabled() || len(p.Record().Users) > 0 || namesUser {
		restore := c.caller.SaveLogin()
		d := c.caller.Login(action, credentials)
		// If the credentials are valid, check the connection limit of the user's namespace. If the namespace is full,
		// the login fails. The connection stays open, because after a failed HELLO, client libraries try AUTH on the
		// same connection.
		if d == nil {
			return c.claimSlotOrRestore(restore)
		}
		if d.Reason != kvpb.Reason_REASON_UNAUTHENTICATED {
			return commands.RefusalText(d)
		}
	}
	if namesUser && p != nil && p.Record().UsersWithheld {
		return "WRONGPASS " + guard.ErrUsersWithheld.Error()
	}
	if credentials.User != access.DefaultUser || !c.server.ignores(credentials) {
		return errWrongPass
	}
	c.caller.Logout() // Become the anonymous default user. As in Redis, a user without a password accepts any password.
	return ""
}

// ignores reports whether a client with these wrong credentials is served like one without any. The router must
// already have received the access policy.
func (s *Server) ignores(wrong access.Credentials) bool {
	p := s.config.Guard.Policy()
	if p.MayBelongToNamespace(wrong) {
		return false
	}
	u := p.User(access.DefaultUser)
	return !p.Enabled() || (u != nil && u.Record().Anonymous && !u.Record().Disabled)
}

// greet authenticates HELLO, whose credentials are optional.
func (c *conn) greet(credentials *access.Credentials) string {
	if credentials != nil {
		return c.login("hello", *credentials)
	}
	if c.caller.Authenticate("hello", "").GetReason() == kvpb.Reason_REASON_UNAUTHENTICATED {
		return "NOAUTH HELLO needs an authenticated connection: send AUTH first, or HELLO <proto> AUTH <user> <password>"
	}
	return ""
}
