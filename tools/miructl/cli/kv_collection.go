package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/bulk/kvtext"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// typeText returns the name of a key's type. It returns "" for a string, so that the output for a string has no field
// "type".
func typeText(t client.Type) string {
	if t == client.TypeString {
		return ""
	}
	return t.String()
}

// pieceView is the output for one chunk of a collection's elements. A large collection is read and printed in several
// chunks.
type pieceView struct {
	recordView
	Offset   uint64     `json:"offset"`
	Last     bool       `json:"last"`
	Elements [][]string `json:"elements"`
}

func viewPiece(key []byte, p client.Piece) pieceView {
	record := client.Record{Key: key, Type: p.Type, Version: p.Version, Expiry: p.Expiry}
	return pieceView{viewRecord(record), p.Offset, p.Last, viewEach(p.Elements, func(e client.Element) []string {
		return viewEach(e, kvtext.Escape)
	})}
}

func (v pieceView) show(out io.Writer) {
	var lines strings.Builder
	for _, words := range v.Elements {
		lines.WriteString(strings.Join(words, "\t") + "\n")
	}
	fmt.Fprint(out, lines.String())
}

// printCollection prints a collection's elements as they arrive, so that the whole collection need not fit into
// memory.
func (e *env) printCollection(ctx context.Context, cmd *cobra.Command, kv *client.Client, key []byte) error {
	found := false
	for p, err := range kv.Dump(ctx, key, client.Source{}) {
		if errors.Is(err, client.ErrChanged) {
			return fmt.Errorf("the output is incomplete, because %s was written meanwhile: try again, or read it with redis-cli", kvtext.Escape(key))
		}
		if err != nil {
			return err
		}
		if !found && e.output == outputTable {
			cmd.PrintErrf("(%v)\n", p.Type)
		}
		if found && e.output == outputYAML {
			fmt.Fprintln(cmd.OutOrStdout(), "---")
		}
		found = true
		view := viewPiece(key, p)
		if err := e.show(cmd, view, view.show); err != nil {
			return err
		}
	}
	if !found {
		return exit.Negative(fmt.Errorf("%s has just been deleted, or a restore or an import has loaded only a part of it: resume that with --merge",
			kvtext.Escape(key)))
	}
	return nil
}

// leftOut counts the collections or long strings that `kv scan` has left out of its output. That output uses the file formats that
// `kv load` reads, and those formats can hold only strings of up to 4 MiB.
type leftOut struct {
	count    int
	examples []string
}

func (l *leftOut) add(r client.Record) {
	const maxExamples = 3
	l.count++
	if l.count <= maxExamples {
		l.examples = append(l.examples, fmt.Sprintf("%s (%v)", kvtext.Shorten(kvtext.Escape(r.Key)), r.Type))
	}
}

func (l *leftOut) errOfLongStrings() error {
	if l.count == 0 {
		return nil
	}
	return fmt.Errorf("the output lacks %s of over 4 MiB, such as %s\nkv get prints such a string, and backup create saves everything.",
		plural.Of(l.count, "string"), strings.Join(l.examples, ", "))
}

// errOfCollections returns an error if `kv scan` has skipped any. The user could otherwise mistake its output for a
// complete export.
func (l *leftOut) errOfCollections() error {
	if l.count == 0 {
		return nil
	}
	return fmt.Errorf("the output lacks %s, such as %s\n"+
		"--strings-only accepts that. -o json lists every key with its type, kv get prints elements, and backup create saves everything.",
		plural.Of(l.count, "collection"), strings.Join(l.examples, ", "))
}
