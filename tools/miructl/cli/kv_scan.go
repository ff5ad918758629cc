package cli

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/bulk/kvtext"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

func newKVScan(e *env) *cobra.Command {
	var prefix string
	var stringsOnly, consistent bool
	r := client.Range{WithTypes: true}
	text := kvtext.Options{FromLine: 1}
	cmd := &cobra.Command{
		Use:     "scan",
		Aliases: []string{"ls"},
		Short:   "Print records in the order of their keys",
		Long: `Print records in the order of their keys, one "key<TAB>value" per line, in the
form that kv load reads: tab, newline and backslash are \t, \n and \\, other
bytes that a terminal cannot show are \xNN. With -o json, one object per line.

--format csv and --format jsonl also carry expiries. CSV stops at a record that
is not text; jsonl holds any bytes.

These formats hold only strings. If there are collections, the scan prints the
strings and then fails, unless --strings-only is given. --keys-only and -o json
list the keys of every type.

A scan shows the writes that happen while it runs, and so perhaps only a part
of a transaction. --consistent reads a snapshot instead, which lasts an hour,
or until the output has not been read for 30 seconds.`,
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
				if !consistent {
					return e.scan(cmd, kv.Scan(ctx, r), text, r.KeysOnly, stringsOnly)
				}
				snapshot, err := kv.Snapshot(ctx, r)
				if err != nil {
					return err
				}
				defer func() { _ = snapshot.Close() }() // after a failure it ends by itself
				return e.scan(cmd, snapshot.Scan(ctx, r), text, r.KeysOnly, stringsOnly)
			})
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&prefix, "prefix", "", "only keys with this prefix")
	flags.Uint64Var(&r.Limit, "limit", 0, "maximum number of records (default all)")
	flags.BoolVar(&r.Reverse, "reverse", false, "from the last key to the first")
	flags.BoolVar(&r.KeysOnly, "keys-only", false, "leave the values out")
	flags.BoolVar(&consistent, "consistent", false, "print the records as they were at one moment")
	flags.BoolVar(&stringsOnly, "strings-only", false, "leave collections out; they still count towards --limit")
	flags.StringVar((*string)(&text.Format), "format", string(kvtext.Escaped), "escaped, csv or jsonl")
	addCSVFlags(cmd, &text, "a comma", "yes")
	return cmd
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
	expiring := 0
	var collections leftOut
	for record, err := range records {
		if err != nil {
			return err
		}
		switch {
		case record.Type == client.TypeString:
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
		if !record.Expiry.IsZero() {
			expiring++
		}
	}
	if expiring > 0 && e.output != outputJSON && text.Format == kvtext.Escaped && !keysOnly {
		warnf(cmd, "the expiry of %s is left out: --format jsonl and --format csv keep it", plural.Of(expiring, "record"))
	}
	return collections.err()
}
