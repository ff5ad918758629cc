package cli

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/bulk/kvtext"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

func newKVScan(e *env) *cobra.Command {
	var prefix string
	var stringsOnly bool
	r := client.Range{WithTypes: true}
	text := kvtext.Options{FromLine: 1}
	cmd := &cobra.Command{
		Use:     "scan",
		Aliases: []string{"ls"},
		Short:   "Print records in the order of their keys",
		Long: `Print records in the order of their keys, one "key<TAB>value" per line, in the
form that kv load reads: tab, newline and backslash are \t, \n and \\, other
bytes that a terminal cannot show are \xNN. A record that expires has a third
column, expires=TIME. With -o json, one object per line.

--format csv stops at a record that is not text; --format jsonl holds any bytes.

These formats hold only strings of up to 4 MiB. If there are longer ones or
collections, the scan prints the rest and then fails. --strings-only accepts
missing collections. --keys-only and -o json list the keys of every type.

The records are those of one moment. A large scan fails if a store fails, or
after an hour. --loose outlives both, but can show a part of a transaction.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if e.output == outputYAML {
				return exit.Misuse(errors.New("a scan is printed as text or, with -o json, as one object per line"))
			}
			if err := text.Validate(kvtext.Escaped, kvtext.CSV, kvtext.JSONL); err != nil {
				return exit.Misuse(err)
			}
			if e.output == outputJSON && cmd.Flags().Changed("format") {
				return exit.Misuse(errors.New("give either --format or -o json"))
			}
			r.Prefix = []byte(prefix)
			return e.WithKV(cmd.Context(), func(ctx context.Context, kv *client.Client) error {
				return e.scan(cmd, kv.Scan(ctx, r), text, r.KeysOnly, stringsOnly)
			})
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&prefix, "prefix", "", "only keys with this prefix")
	flags.Uint64Var(&r.Limit, "limit", 0, "maximum number of records (default all)")
	flags.BoolVar(&r.Reverse, "reverse", false, "from the last key to the first")
	flags.BoolVar(&r.KeysOnly, "keys-only", false, "leave the values out")
	flags.Bool("consistent", false, "print the records as they were at one moment, as without --loose")
	addLooseFlag(cmd, &r.Loose)
	cmd.MarkFlagsMutuallyExclusive("consistent", "loose")
	flags.BoolVar(&stringsOnly, "strings-only", false, "leave collections out; they still count towards --limit")
	flags.StringVar((*string)(&text.Format), "format", string(kvtext.Escaped), "escaped, csv or jsonl")
	addCSVFlags(cmd, &text, "a comma", "yes")
	return cmd
}

func addLooseFlag(cmd *cobra.Command, loose *bool) {
	cmd.Flags().BoolVar(loose, "loose", false, "outlive failures and take any time, but do not show the keys of one moment")
}

// scan prints the records of `kv scan` as they arrive. After an error, the output is incomplete, but the records in
// it are valid.
func (e *env) scan(cmd *cobra.Command, records iter.Seq2[client.Record, error], text kvtext.Options, keysOnly, stringsOnly bool) (err error) {
	out := dataOutput(cmd)
	// Buffer the output, unless it goes to a terminal. On a terminal, "out" escapes any invalid UTF-8 in each write.
	// A buffer could split a multi-byte character between two writes, and both halves would then be escaped.
	if _, ok := terminalOf(out); !ok {
		buffered := bufio.NewWriterSize(out, 64<<10)
		out = buffered
		defer func() {
			if flushed := buffered.Flush(); err == nil && flushed != nil {
				err = fmt.Errorf("print: %w", flushed)
			}
		}()
	}
	writer, err := kvtext.NewWriter(out, text, keysOnly)
	if err != nil {
		return fmt.Errorf("print: %w", err)
	}
	encoder := json.NewEncoder(out)
	encoder.SetEscapeHTML(false)
	var collections, longStrings leftOut
	for record, err := range records {
		if err != nil {
			return err
		}
		switch {
		case record.Type == client.TypeString:
		case record.Type == client.TypeBitmap && e.output != outputJSON && !keysOnly:
			longStrings.add(record)
			continue
		case record.Type == client.TypeBitmap: // it is a string, so --strings-only lists it
		case stringsOnly:
			continue
		case e.output != outputJSON && !keysOnly:
			collections.add(record)
			continue
		}
		if e.output == outputJSON {
			err = encoder.Encode(viewRecord(record))
		} else {
			err = writer.Write(kvtext.Record{Key: record.Key, Value: record.Value, Expiry: kvtext.Expiry{At: record.Expiry}})
		}
		if err != nil {
			return fmt.Errorf("the output is incomplete: %w", err)
		}
	}
	return errors.Join(longStrings.errOfLongStrings(), collections.errOfCollections())
}
