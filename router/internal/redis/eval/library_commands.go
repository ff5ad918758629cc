package eval

import (
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/miruvor/miruvor/internal/glob"
	"github.com/miruvor/miruvor/router/internal/redis/commands"
	"github.com/miruvor/miruvor/router/internal/redis/script"
	"github.com/miruvor/miruvor/router/internal/redis/wire"
	"github.com/miruvor/miruvor/shard/command"
	"github.com/miruvor/miruvor/shard/rdb"
)

// LibraryQuery is a subcommand of FUNCTION that only reads a catalog.
type LibraryQuery func(s *Session, c *Catalog, w *wire.Writer, args [][]byte)

// LibraryChange is a subcommand of FUNCTION that changes the libraries. It runs in a job, and writes its reply unless
// it returns an error. An error of the type refusal is the command's reply. Any other ends the run.
type LibraryChange func(e *LibraryEdit, w *wire.Writer, args [][]byte) error

type refusal struct{ error }

func refuse(text string) error { return refusal{errors.New(text)} }

// ListLibraries is FUNCTION LIST.
func ListLibraries(s *Session, c *Catalog, w *wire.Writer, args [][]byte) {
	listed, withCode, filtered := c.libraries, false, false
	for i := 2; i < len(args); i++ {
		switch option := wire.Lower(args[i]); {
		case option == "withcode" && !withCode:
			withCode = true
		case option != "libraryname" || filtered:
			w.Fail("ERR Unknown argument " + commands.Shown(args[i], 128))
			return
		case i+1 == len(args):
			w.Fail("ERR library name argument was not given")
			return
		default:
			i++
			listed, filtered = c.matching(args[i]), true
		}
	}
	if withCode && !s.permitCode(w, "function|list") {
		return
	}
	w.Array(len(listed))
	for _, l := range listed {
		l.describe(w, withCode)
	}
}

func (c *Catalog) matching(pattern []byte) (found []*library) {
	folded := glob.Pattern(wire.Lower(pattern))
	for _, l := range c.libraries {
		if folded.Matches([]byte(wire.Lower([]byte(l.Name)))) {
			found = append(found, l)
		}
	}
	return found
}

func (l *library) describe(w *wire.Writer, withCode bool) {
	fields := 3
	if withCode {
		fields++
	}
	w.Dict(fields)
	w.Text("library_name")
	w.Text(l.Name)
	w.Text("engine")
	w.Text("LUA")
	w.Text("functions")
	w.Array(len(l.scripts))
	for _, s := range l.scripts {
		w.Dict(3)
		w.Text("name")
		w.Text(s.Function.Name)
		w.Text("description")
		if s.Function.Description == nil {
			w.Null()
		} else {
			w.Text(*s.Function.Description)
		}
		w.Text("flags")
		w.Words(s.Function.Flags)
	}
	if withCode {
		w.Text("library_code")
		w.Bulk(l.source)
	}
}

// DumpLibraries is FUNCTION DUMP.
func DumpLibraries(s *Session, c *Catalog, w *wire.Writer, _ [][]byte) {
	if s.permitCode(w, "function|dump") {
		w.Bulk(c.encode())
	}
}

// permitCode writes the refusal if the user may not see the source of libraries.
func (s *Session) permitCode(w *wire.Writer, action string) bool {
	d := s.caller.AuthorizeLibraryCode(action)
	if d != nil {
		w.Refuse(commands.Denial(d))
	}
	return d == nil
}

// LibraryStats is FUNCTION STATS. It shows only the user's own calls, because their arguments may be secret.
func LibraryStats(s *Session, c *Catalog, w *wire.Writer, _ [][]byte) {
	libraries := make([]*script.Library, len(c.libraries))
	for i, l := range c.libraries {
		libraries[i] = l.Library
	}
	w.Dict(2)
	w.Text("running_script")
	describeRunning(w, s.evaluator.engine.OldestRunning(s.caller.Owner(), libraries))
	w.Text("engines")
	w.Dict(1)
	w.Text("LUA")
	w.Dict(2)
	w.Text("libraries_count")
	w.Int(int64(len(c.libraries)))
	w.Text("functions_count")
	w.Int(int64(len(c.functions)))
}

func describeRunning(w *wire.Writer, f *script.RunningFunction) {
	if f == nil {
		w.Null()
		return
	}
	w.Dict(3)
	w.Text("name")
	w.Text(f.Name)
	w.Text("command")
	w.Array(3 + len(f.Keys) + len(f.Args))
	w.Text("fcall")
	w.Text(f.Name)
	w.Text(strconv.Itoa(len(f.Keys)))
	for _, words := range [][][]byte{f.Keys, f.Args} {
		for _, word := range words {
			w.Bulk(word)
		}
	}
	w.Text("duration_ms")
	w.Int(time.Since(f.Began).Milliseconds())
}

// LoadLibrary is FUNCTION LOAD.
func LoadLibrary(e *LibraryEdit, w *wire.Writer, args [][]byte) error {
	options := args[2 : len(args)-1]
	for _, option := range options {
		if wire.Lower(option) != "replace" {
			return refuse("ERR Unknown option given: " + commands.Shown(option, 128))
		}
	}
	loaded, err := e.load(args[len(args)-1:])
	if err == nil {
		err = e.add(e.catalog, loaded, len(options) > 0)
	}
	if err == nil {
		w.Text(loaded[0].Name)
	}
	return err
}

// RestoreLibraries is FUNCTION RESTORE.
func RestoreLibraries(e *LibraryEdit, w *wire.Writer, args [][]byte) error {
	policy, kept := "append", e.catalog
	if len(args) > 3 {
		policy = wire.Lower(args[3])
	}
	switch {
	case len(args) > 4:
		return errSubcommandSyntax(args)
	case policy == "flush":
		kept = &Catalog{}
	case policy != "append" && policy != "replace":
		return refuse("ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.")
	}
	sources, err := rdb.DecodeLibraries(args[2], maxLibraries, command.MaxValue)
	switch {
	case errors.Is(err, rdb.ErrTooLarge):
		return refusal{errTooManyLibraries}
	case err != nil:
		return refusal{err}
	}
	loaded, err := e.load(sources)
	if err != nil {
		return err
	}
	for _, l := range loaded {
		if policy == "append" && kept.has(l.Name) {
			return refuse("ERR Library " + l.Name + " already exists")
		}
	}
	return okUnless(w, e.add(kept, loaded, policy == "replace"))
}

// DeleteLibrary is FUNCTION DELETE.
func DeleteLibrary(e *LibraryEdit, w *wire.Writer, args [][]byte) error {
	name := string(args[2])
	if !e.catalog.has(name) {
		return refuse("ERR Library not found")
	}
	return okUnless(w, e.shrinkTo(e.catalog.without(name)))
}

// FlushLibraries is FUNCTION FLUSH. It needs no permission if there is nothing to remove, because test harnesses send
// it to reset a server.
func FlushLibraries(e *LibraryEdit, w *wire.Writer, args [][]byte) error {
	switch {
	case len(args) > 3:
		return errSubcommandSyntax(args)
	case len(args) == 3 && wire.Lower(args[2]) != "sync" && wire.Lower(args[2]) != "async":
		return refuse("ERR FUNCTION FLUSH only supports SYNC|ASYNC option")
	case len(e.catalog.libraries) == 0 && !e.damaged:
		return okUnless(w, nil)
	}
	return okUnless(w, e.shrinkTo(&Catalog{}))
}

func okUnless(w *wire.Writer, err error) error {
	if err == nil {
		w.OK()
	}
	return err
}

func errSubcommandSyntax(args [][]byte) error {
	return refuse(fmt.Sprintf("ERR unknown subcommand or wrong number of arguments for '%s'. Try FUNCTION HELP.", args[1]))
}
