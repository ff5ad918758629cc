package resp

import (
	"fmt"
	"strings"

	"github.com/miruvor/miruvor/internal/redislimit"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
)

const (
	errNoRedirectTarget = "ERR The client ID you want redirect to does not exist"
	beforeSwitching     = " before disabling tracking for this client, and then re-enabling it with a different mode."
)

var (
	errPrefixMemory    = redislimit.Memory.Errorf("ERR no memory for more prefixes: use fewer, or raise --redis-max-held-bytes")
	errTooManyPrefixes = redislimit.Other.Errorf("ERR a connection can track at most %d prefixes: use shorter ones", maxPrefixes)
	errPrefixTooLong   = redislimit.Key.Errorf("ERR the prefix has more than %d bytes, the maximum of a key", commands.MaxKeyBytes)
)

func trackingCommands() []command {
	rows := []command{
		{Row: commands.Row{Name: "tracking", Arity: -3, Since: "6.0.0", Summary: "Turn invalidations for a client-side cache on or off"}, alone: runClientTracking},
		{
			Row:       commands.Row{Name: "caching", Arity: 3, Since: "6.0.0", Summary: "Choose whether the keys of the next command are tracked"},
			configure: configureCaching,
		},
		{Row: commands.Row{Name: "getredir", Arity: 2, Since: "6.0.0", Summary: "Get the connection that receives the invalidations"}, local: runClientGetRedir},
		{Row: commands.Row{Name: "trackinginfo", Arity: 2, Since: "6.2.0", Summary: "Describe the tracking of this connection"}, alone: runClientTrackingInfo},
	}
	for i := range rows {
		row := &rows[i]
		row.Name = "client|" + row.Name
		row.Flags = "noscript loading stale"
		row.Group = "connection"
		row.Categories = "connection"
		row.Complexity = "O(1)"
	}
	return rows
}

// trackingMode holds the options of CLIENT TRACKING ON, apart from the prefixes.
type trackingMode struct {
	// redirect is the ID of the connection that receives the invalidations. It is zero without REDIRECT.
	redirect                         int64
	broadcast, optIn, optOut, noLoop bool
}

func runClientTracking(c *conn, w *wire.Writer, args [][]byte) {
	mode, prefixes, err := c.parseTracking(args[3:])
	switch state := wire.Lower(args[2]); {
	case err != nil:
	case state == "on":
		err = c.enableTracking(mode, prefixes)
	case state == "off":
		c.endTracking()
	default:
		err = commands.Plain(commands.ErrSyntax)
	}
	if err != nil {
		w.Refuse(err)
		return
	}
	w.OK()
}

func (c *conn) parseTracking(args [][]byte) (mode trackingMode, prefixes []string, err error) {
	for i := 0; i < len(args) && err == nil; i++ {
		switch option, hasValue := wire.Lower(args[i]), i+1 < len(args); {
		case option == "bcast":
			mode.broadcast = true
		case option == "optin":
			mode.optIn = true
		case option == "optout":
			mode.optOut = true
		case option == "noloop":
			mode.noLoop = true
		case option == "redirect" && hasValue && mode.redirect != 0:
			err = commands.Plain("ERR A client can only redirect to a single other client")
		case option == "redirect" && hasValue:
			i++
			mode.redirect, err = c.parseRedirect(args[i])
		case option != "prefix" || !hasValue:
			err = commands.Plain(commands.ErrSyntax)
		case len(prefixes) == maxPrefixes:
			err = errTooManyPrefixes
		case len(args[i+1]) > commands.MaxKeyBytes:
			err = errPrefixTooLong
		case c.namespace.reservesName(args[i+1]):
			err = errReservedName
		default:
			i++
			prefixes = append(prefixes, string(args[i]))
		}
	}
	return mode, prefixes, err
}

// parseRedirect parses the connection ID of CLIENT TRACKING ... REDIRECT. It refuses two kinds of target as if they
// did not exist:
//   - Another user's connection, whose client does not expect invalidations among its replies.
//   - A connection that has not sent any command yet. Its client cannot have asked for the ID, so the ID must be a
//     mistake.
func (c *conn) parseRedirect(arg []byte) (id int64, err error) {
	id, ok := wire.ParseInt(arg)
	if !ok {
		return 0, commands.Plain(commands.ErrNotInteger)
	}
	if target := c.server.find(id); target == nil || target.last.Load() == nil || target.caller.Name() != c.caller.Name() || !c.sees(target.getInfo().namespace) {
		return 0, commands.Plain(errNoRedirectTarget)
	}
	return id, nil
}

func (c *conn) enableTracking(mode trackingMode, prefixes []string) error {
	if err := c.checkTrackingMode(mode, prefixes); err != nil {
		return err
	}
	isNew := c.tracker == nil
	if isNew {
		c.beginTracking(mode.broadcast)
	}
	if mode.broadcast && len(prefixes) == 0 {
		prefixes = []string{""}
	}
	if !c.tracker.AddPrefixes(c.namespace.fullPrefixes(prefixes)) {
		owner := c.tracker.Owner()
		if isNew {
			c.endTracking()
		}
		return withShare(errPrefixMemory, c.server.tracking.PrefixRoom(), owner)
	}
	// If the batch still holds commands, this CLIENT TRACKING runs inside EXEC. The transaction's reads have then
	// already run without being tracked, so tell the client to flush its cache.
	if !c.batch.empty() {
		c.tracker.Flush()
	}
	c.tracker.trackingMode = mode
	c.tracker.redirectBroken = false
	c.recordTracking()
	return nil
}

func (c *conn) checkTrackingMode(mode trackingMode, prefixes []string) error {
	var existing []string
	t := c.tracker
	if t != nil {
		existing = c.trackedPrefixes()
	}
	switch {
	case !mode.broadcast && len(prefixes) > 0:
		return commands.Plain("ERR PREFIX option requires BCAST mode to be enabled")
	case t != nil && t.broadcast != mode.broadcast:
		return commands.Plain("ERR You can't switch BCAST mode on/off" + beforeSwitching)
	case mode.broadcast && (mode.optIn || mode.optOut):
		return commands.Plain("ERR OPTIN and OPTOUT are not compatible with BCAST")
	case mode.optIn && mode.optOut:
		return commands.Plain("ERR You can't specify both OPTIN mode and OPTOUT mode")
	case t != nil && ((mode.optIn && t.optOut) || (mode.optOut && t.optIn)):
		return commands.Plain("ERR You can't switch OPTIN/OPTOUT mode" + beforeSwitching)
	case len(existing)+len(prefixes) > maxPrefixes:
		return errTooManyPrefixes
	}
	for i, prefix := range prefixes {
		if errText := checkOverlap(prefix, existing, "an existing"); errText != "" {
			return commands.Plain(errText)
		}
		if errText := checkOverlap(prefix, prefixes[i+1:], "another provided"); errText != "" {
			return commands.Plain(errText)
		}
	}
	return nil
}

// trackedPrefixes returns the PREFIX arguments of CLIENT TRACKING as the client has sent them, without the
// namespace's key prefix.
func (c *conn) trackedPrefixes() (prefixes []string) {
	skip := len(c.namespace.Database(0).Prefix())
	for _, full := range c.tracker.Prefixes() {
		prefixes = append(prefixes, full[skip:])
	}
	return prefixes
}

func checkOverlap(prefix string, others []string, which string) (errText string) {
	for _, other := range others {
		if strings.HasPrefix(prefix, other) || strings.HasPrefix(other, prefix) {
			return fmt.Sprintf("ERR Prefix '%s' overlaps with %s prefix '%s'. Prefixes for a single client must not overlap.",
				commands.Shown([]byte(prefix), commands.MaxKeyBytes), which, commands.Shown([]byte(other), commands.MaxKeyBytes))
		}
	}
	return ""
}

func configureCaching(c *conn, args [][]byte) (errText string) {
	switch t, answer := c.tracker, wire.Lower(args[2]); {
	case t == nil:
		return "ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode enabled"
	case answer != "yes" && answer != "no":
		return commands.ErrSyntax
	case answer == "yes" && !t.optIn:
		return "ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode."
	case answer == "no" && !t.optOut:
		return "ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode."
	}
	c.tracker.caching = true
	return ""
}

func runClientGetRedir(c *conn, w *wire.Writer, _ [][]byte) { w.Int(c.getInfo().tracking.redirectID()) }

func runClientTrackingInfo(c *conn, w *wire.Writer, _ [][]byte) {
	flags, prefixes := []string{"off"}, []string(nil)
	if t := c.tracker; t != nil {
		flags, prefixes = t.flags(), c.trackedPrefixes()
	}
	w.Dict(3)
	w.Text("flags")
	w.Set(len(flags))
	for _, flag := range flags {
		w.Text(flag)
	}
	w.Text("redirect")
	w.Int(c.getInfo().tracking.redirectID())
	w.Text("prefixes")
	w.Texts(prefixes)
}

func (t *tracker) flags() []string {
	flags := []string{"on"}
	for _, flag := range []struct {
		name string
		set  bool
	}{
		{"bcast", t.broadcast},
		{"optin", t.optIn},
		{"caching-yes", t.optIn && t.caching},
		{"optout", t.optOut},
		{"caching-no", t.optOut && t.caching},
		{"noloop", t.noLoop},
		{"broken_redirect", t.redirectBroken},
	} {
		if flag.set {
			flags = append(flags, flag.name)
		}
	}
	return flags
}

// trackingInfo is the CLIENT TRACKING state of a connection, as CLIENT LIST shows it.
type trackingInfo struct {
	letters  string // the tracking flags of CLIENT LIST, such as "tB"; empty without tracking
	redirect int64
}

func (i trackingInfo) redirectID() int64 {
	if i.letters == "" {
		return -1
	}
	return i.redirect
}

// recordTracking updates what CLIENT LIST shows about this connection's CLIENT TRACKING.
func (c *conn) recordTracking() {
	var info trackingInfo
	if t := c.tracker; t != nil {
		info = trackingInfo{letters: "t", redirect: t.redirect}
		if t.redirectBroken {
			info.letters += "R"
		}
		if t.broadcast {
			info.letters += "B"
		}
	}
	c.updateInfo(func(a *clientInfo) { a.tracking = info })
}
