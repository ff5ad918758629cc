package resp

import (
	"fmt"
	"slices"

	"github.com/miruvor/miruvor/internal/glob"
	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/security/access"
	"github.com/miruvor/miruvor/proto/metapb"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/router/internal/tenant/guard"
	"github.com/miruvor/miruvor/shard/collection"
)

// eventsSetting is the one setting that clients can change.
const eventsSetting = "notify-keyspace-events"

// configCommand returns CONFIG, which reports those of the router's settings that Redis has too.
func configCommand() command {
	sub := func(name string, arity int, flags, categories, since, summary string, run func(*conn, *wire.Writer, [][]byte)) command {
		return command{
			Row: commands.Row{
				Name: "config|" + name, Arity: arity, Flags: flags, Categories: categories,
				Group: "server", Since: since, Complexity: "O(N) where N is the number of settings", Summary: summary,
			},
			local: run,
		}
	}
	get := sub("get", -3, "admin noscript loading stale", "admin dangerous", "2.0.0", "Get settings by pattern", runConfigGet)
	// Let every user run CONFIG GET. Client libraries send it when they start, and its reply holds no secret.
	get.anyUser, get.unaudited = true, changesNothing
	set := sub("set", -4, "admin noscript loading stale", "admin dangerous", "2.0.0", "Set "+eventsSetting+" on all routers", nil)
	set.Tips = "request_policy:all_nodes response_policy:all_succeeded"
	set.administers = runConfigSet
	set.anyUser = true // Skip the general check for admin rights. CONFIG SET checks permissions itself.
	return command{
		Row: commands.Row{Name: "config", Arity: -2, Group: "server", Since: "2.0.0", Complexity: "Depends on subcommand.", Summary: "Commands about settings"},
		subs: []command{
			get, set,
			sub("help", 2, "loading stale", "", "5.0.0", "List the subcommands",
				help("CONFIG", "GET <pattern>", "Return settings that match the glob-like <pattern> and their values.",
					"SET "+eventsSetting+" <classes>", "Choose the keyspace events of the namespace, on all routers.")),
		},
	}
}

// settings returns the names and values that CONFIG GET shows in a namespace, sorted by name.
func (s *Server) settings(n guard.Namespace) [][2]string {
	databases := int64(1)
	if s.config.Guard.HasKeyspaces() {
		databases = keyspace.Databases
	}
	return [][2]string{
		{"appendfsync", s.appendFsync()},
		{"appendonly", "yes"}, // the stores' write-ahead logs do what an append-only file does
		{"databases", itoa(databases)},
		{"maxclients", itoa(int64(s.config.MaxClients))},
		{"maxmemory", fmt.Sprint(s.quotaOf(n).GetStorageBytes())},
		{"maxmemory-policy", access.EvictionName(s.quotaOf(n).GetEviction())},
		{eventsSetting, s.eventClassesOf(n.Name).String()},
		{"proto-max-bulk-len", itoa(collection.MaxLongString)},
		{"save", ""},
		{"timeout", "0"},
	}
}

// appendFsync returns the strongest of Redis's promises about syncs that the cluster is known to keep.
func (s *Server) appendFsync() string {
	switch d := s.durability(); {
	case d.SurvivesPowerFailure():
		return "always"
	case d.GetWalSync() == metapb.WalSync_WAL_SYNC_INTERVAL && d.Settled().WalSyncIntervalMs <= 1000:
		return "everysec"
	}
	return "no"
}

func runConfigGet(c *conn, w *wire.Writer, args [][]byte) {
	var found [][2]string
	for _, row := range c.server.settings(c.namespace.Namespace) {
		for _, pattern := range args[2:] {
			if glob.Pattern(wire.Lower(pattern)).Matches([]byte(row[0])) {
				found = append(found, row)
				break
			}
		}
	}
	w.Dict(len(found))
	for _, row := range found {
		w.Text(row[0])
		w.Text(row[1])
	}
}

func runConfigSet(c *conn, w *wire.Writer, args [][]byte) *guard.Effect {
	classes, errText := c.server.parseConfigSet(args[2:])
	if errText != "" {
		w.Refuse(commands.Plain(errText))
		return nil
	}
	effect, err := c.setEvents(classes)
	if err != nil {
		w.Refuse(err)
	} else {
		w.OK()
	}
	return effect
}

func (s *Server) parseConfigSet(pairs [][]byte) (classes eventClasses, errText string) {
	if len(pairs)%2 != 0 {
		return 0, commands.ErrSyntax
	}
	for i := 0; i < len(pairs); i += 2 {
		name := wire.Lower(pairs[i])
		switch known := slices.ContainsFunc(s.settings(guard.Namespace{}), func(row [2]string) bool { return row[0] == name }); {
		case !known:
			return 0, "ERR Unknown option or number of arguments for CONFIG SET - '" + commands.Shown(pairs[i], 128) + "'"
		case name != eventsSetting:
			return 0, errConfigSet(pairs[i], "can't set immutable config")
		case i > 0:
			return 0, errConfigSet(pairs[i], "duplicate parameter")
		}
	}
	classes, ok := parseEventClasses(pairs[1])
	if !ok {
		return 0, errConfigSet([]byte(eventsSetting), "Invalid event class character. Use 'Ag$lshzxeKEtmdn'.")
	}
	return classes, ""
}

func errConfigSet(name []byte, why string) string {
	return "ERR CONFIG SET failed (possibly related to argument '" + commands.Shown(name, 128) + "') - " + why
}

// setEvents changes notify-keyspace-events, and returns its effect and the error reply.
//
// Client libraries set this option whenever they start, even if their user lacks the permission. Such a user still
// gets OK if all the requested event classes are already enabled. The setting then stays unchanged.
func (c *conn) setEvents(classes eventClasses) (*guard.Effect, error) {
	s := c.server
	if classes != 0 && classes&^s.eventClassesOf(c.namespace.Name) == 0 && !c.caller.NarrowsKeyspaceEvents() {
		return nil, nil
	}
	if d := c.caller.AuthorizeKeyspaceEvents("config|set"); d != nil {
		return nil, commands.Denial(d)
	}
	effect, errText := s.eventStore.set(c, classes)
	return effect, commands.Plain(errText)
}

func effectOfSetting(classes eventClasses, err error) *guard.Effect {
	return &guard.Effect{Target: fmt.Sprintf("%s %q", eventsSetting, classes), Err: err, Always: true}
}
