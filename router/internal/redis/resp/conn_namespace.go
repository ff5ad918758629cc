package resp

import (
	"errors"

	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// A connection works in the namespace of its user. A login or a new access policy can change that namespace. This
// file then updates c.namespace, and also c.database, which adds the namespace's prefix to keys.

var (
	errReservedName     = errors.New("ERR names that begin with __ns: or {__ns: belong to namespaces: use another, or log in as a user of that namespace")
	errNamespaceChanged = errors.New("ERR the connection's namespace has changed while it was in use: connect again")
)

// followNamespace moves the connection to its user's current namespace, and returns the error reply or nil. It is
// called before each command, because a login or a new policy can change the namespace.
func (c *conn) followNamespace(cmd *command) error {
	c.awaitSwitch()
	n, known := c.caller.Namespace()
	if known && c.changesLayout(n) && !c.followLayout(n) {
		return errNamespaceChanged
	}
	mustNotMove := n.ID != c.namespace.ID && (c.namespace.settled || c.holdsNames())
	switch {
	case !known && (cmd.needs.metered || cmd.Group == "pubsub"):
		// Refuse the command until the user's namespace is known. Otherwise it could run in the root namespace.
		return errLoading
	// Run the command in the connection's current namespace in two cases:
	//   - The user's namespace is not known yet.
	//   - The user's namespace has changed, but the connection is tied to the old one, for example by a subscription.
	//     Only commands such as AUTH and RESET then run, so that the client can recover.
	case !known, mustNotMove && cmd.needs.public:
		return nil
	case mustNotMove:
		c.quit = true
		return errNamespaceChanged
	case n != c.namespace.Namespace, !c.database.HasOthers() && c.server.config.Guard.HasKeyspaces():
		c.executeBatch()
		isNew := n.ID != c.namespace.ID
		c.enter(n)
		if isNew {
			c.meter.connections.Add(1)
		}
	}
	c.namespace.settled = true
	if !c.holdNamespace() {
		c.quit = true
		return errNamespaceChanged
	}
	// Refuse data commands if the selected database does not exist. SELECT may have accepted it before this router
	// knew that the cluster has only database 0.
	if c.database.DB > 0 && !c.database.HasOthers() && cmd.needs.metered {
		return commands.Denial(c.caller.AuthorizeDatabases(cmd.Name))
	}
	return nil
}

// holdNamespace keeps the connection's namespace from being removed while the current commands run. The hold lasts
// until the connection next waits for input. By then all requests have ended, including internal ones such as a
// script's commit. The method returns false if the namespace is already gone.
func (c *conn) holdNamespace() (held bool) {
	if c.namespace.IsRoot() || c.hold.Held() {
		return true
	}
	c.hold, held = c.server.config.Guard.Hold(c.namespace.ID)
	return held
}

// holdsNames reports whether the connection still refers to keys or channels of its namespace, through subscriptions,
// CLIENT TRACKING, WATCH or MULTI.
func (c *conn) holdsNames() bool {
	return c.subscribed() || c.tracker != nil || len(c.tx.watched) > 0 || len(c.tx.queue) > 0
}

// enter switches the connection to a namespace. It keeps the number of the selected database, as AUTH does in
// Redis. The batch must be empty.
func (c *conn) enter(n guard.Namespace) {
	c.hold.Release()
	db := 0
	if c.database != nil {
		db = c.database.DB
	}
	c.namespace = namespace{Namespace: n, guard: c.server.config.Guard}
	c.meter.activity = c.server.activityOf(n.ID)
	c.batch.client.Namespace = n.ID
	c.use(commands.NewDatabase(n.Database(db), c.server.config.Guard.HasKeyspaces()))
	c.batch.order.on = !n.ConcurrentPipelines && (!n.IsRoot() || c.server.config.Pipelines == PipelinesOrdered)
	c.updateInfo(func(a *clientInfo) { a.namespace = n.ID })
}

func (c *conn) use(db *commands.Database) {
	c.planIn(db)
	c.showDatabase(db)
}

// recordNamespace updates the connection's namespace for CLIENT LIST right after a login. Otherwise clients of the
// former namespace would still see the connection until its next command.
func (c *conn) recordNamespace() {
	c.namespace.settled = false
	n, _ := c.caller.Namespace()
	c.updateInfo(func(a *clientInfo) { a.namespace = n.ID })
}

// inNamespace reports whether the connection's user belongs to a namespace other than the root. It returns false
// while the namespace is unknown.
func (c *conn) inNamespace() bool {
	n, known := c.caller.Namespace()
	return known && !n.IsRoot()
}

// sees reports whether the connection may see information about the clients of the namespace with the given ID.
func (c *conn) sees(namespace uint64) bool {
	return namespace == c.namespace.ID || c.seesAll()
}

func (c *conn) seesAll() bool { return c.namespace.IsRoot() && c.caller.Administers() }
