package resp

import (
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

// A connection works in the namespace of its user. This file keeps the connection's namespace and database up to
// date when a login or a new policy changes them. commands.Database translates the keys.

const (
	errReservedName     = "ERR names that begin with __ns: or {__ns: belong to namespaces: use another, or log in as a user of that namespace"
	errNamespaceChanged = "ERR the connection's namespace has changed while it was in use: connect again"
)

// followNamespace moves the connection to its user's current namespace, and returns the error reply or "". It is
// called before each command, because a login or a new policy can change the namespace.
func (c *conn) followNamespace(cmd *command) string {
	n, known := c.caller.Namespace()
	mustNotMove := n.ID != c.namespace.ID && (c.namespace.settled || c.holdsNames())
	switch {
	case !known && (cmd.needs.metered || cmd.Group == "pubsub"):
		return errLoading // the command must not fall back to the root namespace
	case !known, mustNotMove && cmd.needs.public: // Do not refuse the command, because a login or RESET may follow.
		return ""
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
	// The database was selected before this router knew that the cluster has only database 0.
	if c.database.DB > 0 && !c.database.HasOthers() && cmd.needs.metered {
		return commands.RefusalText(c.caller.AuthorizeDatabases(cmd.Name))
	}
	return ""
}

// holdNamespace delays the namespace's removal until the connection next waits for input. The delay also covers
// requests that the router sends under its own identity, such as the commit of a script. It returns false if the
// namespace is gone.
func (c *conn) holdNamespace() (held bool) {
	if c.namespace.IsRoot() || c.hold.Held() {
		return true
	}
	c.hold, held = c.server.config.Guard.Hold(c.namespace.ID)
	return held
}

// holdsNames reports whether the connection has state that names keys or channels of its namespace.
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
	c.batch.order.on = n.OneShard() || n.OrderedPipelines || c.server.config.Pipelines == PipelinesOrdered
	c.updateInfo(func(a *clientInfo) { a.namespace = n.ID })
}

func (c *conn) use(db *commands.Database) {
	c.planIn(db)
	c.showDatabase(db)
}

// recordNamespace updates the namespace for CLIENT LIST right after a login. Otherwise the former namespace
// would list the connection until its next command.
func (c *conn) recordNamespace() {
	c.namespace.settled = false
	n, _ := c.caller.Namespace()
	c.updateInfo(func(a *clientInfo) { a.namespace = n.ID })
}

// inNamespace reports whether the caller is known to have a namespace other than the root.
func (c *conn) inNamespace() bool {
	n, known := c.caller.Namespace()
	return known && !n.IsRoot()
}

// sees reports whether the connection may see information about the clients of the namespace with the given ID.
func (c *conn) sees(namespace uint64) bool {
	return namespace == c.namespace.ID || c.namespace.IsRoot() && c.caller.Administers()
}
