package resp

import (
	"github.com/miruvor/miruvor/proto/kvpb"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/eval"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
)

const errSwapDB = "ERR SWAPDB is not supported, because the number of a database is part of its keys: " +
	"let the clients SELECT the other database, or MOVE the keys"

func databaseCommands() []command {
	return []command{
		{
			Row: commands.Row{
				Name: "select", Arity: 2, Flags: "loading stale fast", Categories: "connection",
				Group: "connection", Since: "1.0.0", Complexity: "O(1)", Summary: "Choose one of the 16 databases",
			},
			control: runSelect, selects: true,
		},
		{
			Row: commands.Row{
				Name: "swapdb", Arity: 3, Flags: "write fast", Categories: "keyspace dangerous",
				Group: "server", Since: "4.0.0", Complexity: "O(1)", Summary: "Fail: databases cannot be swapped",
			},
			local: func(_ *conn, w *wire.Writer, _ [][]byte) { w.Fail(errSwapDB) },
			fails: true, unaudited: changesNothing,
		},
	}
}

// runSelect serves SELECT. It need not wait for earlier commands, because their requests already include the prefix
// of their database.
func runSelect(c *conn, q wire.Command) {
	db, err := c.database.Select(c.selectingCaller(), "select", q.Args[1])
	if err != nil {
		c.addReply(commands.Refuses(err), q.Bytes)
		return
	}
	c.planIn(db)
	c.addReply(func(w *wire.Writer, _ []*kvpb.Response) {
		c.showDatabase(db)
		w.OK()
	}, q.Bytes)
}

// planIn sets the database of the commands that are parsed from now on.
func (c *conn) planIn(db *commands.Database) {
	if db != c.database {
		c.database, c.planner.Database = db, db
		c.jobs = c.server.evaluator.NewSession(c.caller, jobConn{c, db})
	}
}

// showDatabase sets the database that CLIENT INFO and CLIENT LIST report.
func (c *conn) showDatabase(db *commands.Database) {
	c.updateInfo(func(a *clientInfo) { a.db = db.DB })
}

// selectingCaller returns the identity to use for SELECT's permission check, normally c.caller. A nil result skips
// the check.
//
// The result is nil until the router knows whether the cluster supports multiple databases. SELECT must not fail
// during that time, because some clients would ignore the error and go on in database 0. If the selected database
// turns out not to exist, followNamespace refuses the client's later commands.
func (c *conn) selectingCaller() *guard.Caller {
	if c.caller.AuthorizeDatabases("select").GetReason() == kvpb.Reason_REASON_NOT_READY {
		return nil
	}
	return c.caller
}

// planSelect plans a SELECT inside MULTI. The later steps are planned in the new database. The connection itself
// switches only if the transaction runs.
func (x *execution) planSelect(c *conn, in invocation) eval.Step {
	db, err := x.database.Select(c.caller, in.cmd.Name, in.args[1])
	if err != nil {
		return eval.RefusedStep(err, commands.IsDatabase(in.args[1]))
	}
	x.database = db
	return eval.Step{Reply: func(w *wire.Writer, _ []*kvpb.Response) {
		// Switch the connection to the selected database. x.local is true if the EXEC may change the connection's
		// state. If it is false, the transaction ends in its original database, so no switch is needed.
		if x.local {
			c.planIn(db)
		}
		c.showDatabase(db)
		w.OK()
	}}
}
