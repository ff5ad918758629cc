package sentinel

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/miruvor/miruvor/router/internal/redis/wire"
)

// runClientInfo serves CLIENT INFO and CLIENT LIST. Both show only the client's own connection, because the other
// connections may belong to other namespaces.
func runClientInfo(c *conn, _ [][]byte) {
	c.writer.Verbatim(fmt.Sprintf("id=%d addr=%s laddr=%s name=%s flags=N db=0 sub=%d psub=%d multi=-1 user=%s resp=%d\n",
		c.id, c.net.RemoteAddr(), c.net.LocalAddr(), c.name, len(c.channels), len(c.patterns), c.caller.Name(), c.writer.Proto))
}

// arities returns the number of words of each command. A negative number stands for a minimum, as in Redis.
func (s *Server) arities() map[string]int {
	arities := map[string]int{}
	for key := range s.commands {
		name, _, _ := strings.Cut(key, "|")
		switch cmd, runsAlone := s.commands[name]; {
		case !runsAlone:
			arities[name] = -2
		case cmd.minArgs == cmd.maxArgs:
			arities[name] = cmd.minArgs
		default:
			arities[name] = -cmd.minArgs
		}
	}
	return arities
}

func runCommandCount(c *conn, _ [][]byte) { c.writer.Int(int64(len(c.server.arities()))) }

func runCommandList(c *conn, _ [][]byte) {
	c.writer.Texts(slices.Sorted(maps.Keys(c.server.arities())))
}

func runCommandInfo(c *conn, args [][]byte) {
	w, arities := c.writer, c.server.arities()
	var names []string
	for _, arg := range args[min(2, len(args)):] {
		names = append(names, wire.Lower(arg))
	}
	if len(names) == 0 {
		names = slices.Sorted(maps.Keys(arities))
	}
	w.Array(len(names))
	for _, name := range names {
		arity, known := arities[name]
		if !known {
			w.Null()
			continue
		}
		w.Array(10)
		w.Text(name)
		w.Int(int64(arity))
		w.Array(0)    // the command's flags: none
		for range 3 { // the command has no keys, so its first key, last key and key step are all 0
			w.Int(0)
		}
		for range 4 { // empty lists for the command's ACL categories, tips, key specifications and subcommands
			w.Array(0)
		}
	}
}
