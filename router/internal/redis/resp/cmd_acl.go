package resp

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"slices"
	"strings"

	"google.golang.org/grpc/status"

	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/pdpb"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
)

// aclCommand returns the definition of ACL. This command shows and changes the cluster's users, using Redis's syntax
// for their rights.
func aclCommand() command {
	const plain, admin = "noscript loading stale", "admin noscript loading stale"
	sub := func(name string, arity int, flags, summary string, run func(*conn, *wire.Writer, [][]byte)) command {
		c := command{Row: commands.Row{
			Name: "acl|" + name, Arity: arity, Flags: flags, Group: "server", Since: "6.0.0", Complexity: "O(1)", Summary: summary,
		}, alone: run}
		if flags == admin {
			c.Categories = "admin dangerous"
			c.Complexity = "O(N) where N is the number of users"
			c.unaudited = changesNothing
		}
		return c
	}
	setUser, delUser := sub("setuser", -3, admin, "Create or change a user", runACLSetUser), sub("deluser", -3, admin, "Remove users", runACLDelUser)
	setUser.unaudited, delUser.unaudited = auditedByDriver, auditedByDriver
	return command{
		Row: commands.Row{Name: "acl", Arity: -2, Group: "server", Since: "6.0.0", Complexity: "Depends on subcommand.", Summary: "Commands about users"},
		subs: []command{
			sub("whoami", 2, plain, "Get the user of this connection", func(c *conn, w *wire.Writer, _ [][]byte) { w.Text(c.caller.Name()) }),
			sub("genpass", -2, plain, "Generate a password", runACLGenPass),
			sub("users", 2, admin, "List the names of all users", listUsers((*access.User).Name)),
			sub("list", 2, admin, "List all users with their rules", listUsers(aclLine)),
			sub("getuser", 3, admin, "Get the rules of a user", runACLGetUser),
			setUser, delUser,
			sub("save", 2, admin, "Do nothing: changes are stored at once", func(_ *conn, w *wire.Writer, _ [][]byte) { w.OK() }),
			sub("help", 2, "loading stale", "List the subcommands", help("ACL",
				"DELUSER <user> [<user> ...]", "Remove users.", "GENPASS [<bits>]", "Generate a password.",
				"GETUSER <user>", "Get the rules of a user.", "LIST", "List all users with their rules.",
				"SAVE", "Do nothing: changes are stored at once.", "SETUSER <user> [<rule> ...]", "Create or change a user.",
				"USERS", "List the names of all users.", "WHOAMI", "Get the user of this connection.")),
		},
	}
}

func runACLGenPass(_ *conn, w *wire.Writer, args [][]byte) {
	bits := int64(256)
	if len(args) > 2 {
		bits, _ = wire.ParseInt(args[2])
	}
	if len(args) > 3 || bits < 1 || bits > 4096 {
		w.Fail("ERR ACL GENPASS takes a number of bits from 1 to 4096")
		return
	}
	random := make([]byte, (bits+7)/8)
	_, _ = rand.Read(random) // never fails
	w.Text(hex.EncodeToString(random)[:(bits+3)/4])
}

// usersInForce returns the users and rights that the ACL commands show. If authentication is off, that is only a
// default user with all rights and no password, as in Redis.
func (s *Server) usersInForce() *access.Policy {
	if s.config.Guard.Enabled() {
		return s.config.Guard.Policy()
	}
	return access.Compile(&pdpb.AccessPolicy{Users: []*pdpb.User{{Name: access.DefaultUser, Anonymous: true, Roles: []string{access.RoleAdmin}}}})
}

func listUsers(describe func(*access.User) string) func(*conn, *wire.Writer, [][]byte) {
	return func(c *conn, w *wire.Writer, _ [][]byte) {
		p := c.server.usersInForce()
		var lines []string
		for _, u := range p.Record().Users {
			lines = append(lines, describe(p.User(u.Name)))
		}
		slices.Sort(lines)
		w.Texts(lines)
	}
}

func aclLine(u *access.User) string {
	patterns := shownPatterns(u)
	channels := aclPatterns(patterns, true)
	if !slices.Contains(channels, "&*") {
		channels = slices.Insert(channels, 0, "resetchannels")
	}
	return strings.Join(slices.Concat([]string{"user", u.Name()}, aclFlags(u), aclPatterns(patterns, false), channels, []string{aclCommands(u)}), " ")
}

func runACLGetUser(c *conn, w *wire.Writer, args [][]byte) {
	u := c.server.usersInForce().User(string(args[2]))
	if u == nil {
		w.Null()
		return
	}
	patterns := shownPatterns(u)
	w.Dict(6)
	w.Text("flags")
	w.Texts(aclFlags(u))
	w.Text("passwords")
	w.Array(len(u.Record().Passwords))
	for _, s := range u.Record().Passwords {
		w.Text(s.Id) // show the password's ID, and never its hash
	}
	for _, text := range []string{
		"commands", aclCommands(u), "keys", strings.Join(aclPatterns(patterns, false), " "), "channels", strings.Join(aclPatterns(patterns, true), " "), "selectors",
	} {
		w.Text(text)
	}
	w.Array(0)
}

func aclFlags(u *access.User) []string {
	flags := []string{"on"}
	if u.Record().Disabled {
		flags[0] = "off"
	}
	if u.Record().Anonymous {
		flags = append(flags, "nopass")
	}
	return flags
}

func aclCommands(u *access.User) string {
	switch {
	case u.Administers():
		return "+@all"
	case !hasRights(u):
		return "-@all"
	}
	return "+@all -@admin"
}

func hasRights(u *access.User) bool {
	return slices.ContainsFunc(u.Grants(), func(g *pdpb.Grant) bool { return access.RightsOf(g) != 0 })
}

// shownPatterns returns the key and channel patterns that the ACL commands show for a user. They include the patterns
// of the user's roles. After a rule such as -@all, a user has no rights, but its patterns remain stored. The stored
// patterns are then shown.
func shownPatterns(u *access.User) []*pdpb.Grant {
	if hasRights(u) {
		return u.Grants()
	}
	rules, _ := rulesOf(u.Record())
	return rules.patterns
}

// aclPatterns formats a user's grants as Redis ACL patterns, such as ~prefix*. It covers the grants on channels if
// "channels" is true, and otherwise those on keys.
func aclPatterns(grants []*pdpb.Grant, channels bool) (patterns []string) {
	for _, g := range grants {
		if g.Channel != channels || access.RightsOf(g) == 0 {
			continue
		}
		if pattern := aclPattern(g); !slices.Contains(patterns, pattern) {
			patterns = append(patterns, pattern)
		}
	}
	return patterns
}

// aclPattern formats a grant as an ACL rule, such as ~prefix*. It is the inverse of parsePattern. It replaces white
// space with "?", because a rule cannot contain white space.
func aclPattern(g *pdpb.Grant) string {
	pattern := []byte(map[access.Right]string{access.Read: "%R", access.Write: "%W"}[access.RightsOf(g)])
	if g.Channel {
		pattern = append(pattern, '&')
	} else {
		pattern = append(pattern, '~')
	}
	for _, c := range g.Prefix {
		switch {
		case strings.IndexByte(`\*?[`, c) >= 0:
			pattern = append(pattern, '\\', c)
		case strings.IndexByte(ruleSeparators, c) >= 0:
			pattern = append(pattern, '?')
		default:
			pattern = append(pattern, c)
		}
	}
	if !g.Exact {
		pattern = append(pattern, '*')
	}
	return string(pattern)
}

func runACLSetUser(c *conn, w *wire.Writer, args [][]byte) {
	name := string(args[2])
	// Cache the password hashes, so that they are not computed again when editUsers retries after a concurrent change
	// of the policy.
	secrets := map[string]*pdpb.Secret{}
	secretOf := func(password string) (_ *pdpb.Secret, err error) {
		if secrets[password] == nil {
			secrets[password], err = c.secretOf(name, password)
		}
		return secrets[password], err
	}
	ok := c.editUsers(w, func(p *pdpb.AccessPolicy) error {
		u := access.Find(p.Users, name)
		if u == nil {
			u = &pdpb.User{Name: name, Disabled: true}
			p.Users = append(p.Users, u)
		}
		return applyRules(u, args[3:], secretOf)
	})
	if ok {
		w.OK()
	}
}

// secretOf returns the stored hash of a password if the user already has that password. Otherwise it computes a new
// hash.
func (c *conn) secretOf(user, password string) (*pdpb.Secret, error) {
	g := c.server.config.Guard
	s, err := g.Authenticator().Find(c.ctx, access.Find(g.Policy().Record().Users, user).GetPasswords(), password)
	if s != nil || err != nil {
		return s, err
	}
	return g.Authenticator().Hash(c.ctx, password)
}

func runACLDelUser(c *conn, w *wire.Writer, args [][]byte) {
	removed := 0
	ok := c.editUsers(w, func(p *pdpb.AccessPolicy) error {
		before := len(p.Users)
		for _, name := range args[2:] {
			p.Users = slices.DeleteFunc(p.Users, func(u *pdpb.User) bool { return u.Name == string(name) })
		}
		removed = before - len(p.Users)
		return nil
	})
	if ok {
		w.Int(int64(removed))
	}
}

// editUsers asks the placement driver to change the users in the access policy. The driver checks and audits the
// change. On failure, editUsers writes the error reply.
//
// While authentication is off, editUsers refuses every change, because users would have no effect. Without this
// refusal, any client could also create an administrator for later use.
func (c *conn) editUsers(w *wire.Writer, edit func(*pdpb.AccessPolicy) error) (ok bool) {
	err := errors.New("authentication is off, so users would have no effect: turn it on with miructl auth enable")
	if c.server.config.Guard.Enabled() {
		err = c.server.config.EditAccess(c.ctx, c.caller.Name(), c.net.RemoteAddr().String(), edit)
	}
	switch {
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		w.Fail("UNKNOWN the users may have been changed: " + err.Error())
	case err != nil:
		w.Fail("ERR " + status.Convert(err).Message())
	}
	return err == nil
}
