package cli

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/keyspace/plainkeys"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/bulk/kvtext"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

func newKV(e *env) *cobra.Command {
	cmd := group("kv", "Read and write keys",
		newKVGet(e), newKVPut(e), newKVCas(e), newKVDel(e), newKVDelRange(e), newKVTxn(e), newKVScan(e), newKVBiggest(e),
		newKVWatch(e), newKVLoad(e), newKVVerify(e))
	e.addSelectionFlags(cmd.PersistentFlags())
	cmd.MarkFlagsMutuallyExclusive("full-keys", "namespace")
	cmd.MarkFlagsMutuallyExclusive("full-keys", "database")
	return cmd
}

// addSelectionFlags adds --namespace, --database and --full-keys. The first two refuse an empty value, so that an unset shell variable
// cannot select the wrong keys.
func (e *env) addSelectionFlags(flags *pflag.FlagSet) {
	var selection plainkeys.Selection
	flags.Func("namespace", "use the plain keys of the namespace with this `name` (default that of the credentials, or else full keys)", func(given string) error {
		e.Selection = &selection
		selection.Namespace = given
		return keyspace.CheckName(given)
	})
	flags.Func("database", "use the plain keys of the database with this `number` (default 0 with --namespace)", func(given string) (err error) {
		e.Selection = &selection
		selection.Database, err = plainkeys.ParseDatabase(given)
		return err
	})
	flags.BoolVar(&e.FullKeys, "full-keys", false, "use keys with the prefix of their namespace and database, also with the credentials of a namespace")
}

// recordView is a record for output. Its key and value have the backslash escapes of package kvtext, because JSON
// cannot hold bytes that are not UTF-8.
type recordView struct {
	Key string `json:"key"`
	// Value is nil for a collection, for which the field Type is set instead.
	Value   *string `json:"value,omitempty"`
	Type    string  `json:"type,omitempty"`
	Version uint64  `json:"version"`
	// VersionText is Version as a string, for JSON parsers whose numbers are exact only up to 2^53.
	VersionText uint64 `json:"version_text,string"`
	Expires     string `json:"expires,omitempty"`
}

func viewRecord(r client.Record) recordView {
	v := recordView{Key: kvtext.Escape(r.Key), Type: typeText(r.Type), Version: r.Version, VersionText: r.Version, Expires: kvtext.FormatTime(r.Expiry)}
	if r.Type == client.TypeString {
		v.Value = new(kvtext.Escape(r.Value))
	}
	return v
}

func newKVGet(e *env) *cobra.Command {
	var raw bool
	cmd := &cobra.Command{
		Use:   "get KEY",
		Short: "Print the value or the elements of a key",
		Long: `Print the value of a key, and a newline unless --raw is given. On a terminal,
control characters are escaped unless --raw is given. A string of over 4 MiB is
read in pieces of one version, and printed whole.

Of a hash, set, sorted set, list or stream, print one element per line, with tabs
between its words, escaped as by kv scan. The type goes to standard error. With
-o json, one object for every 2,048 elements or 1 MiB.

Exit code 6: there is no such key.`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if raw && e.output != outputTable {
				return exit.Misuse(fmt.Errorf("--raw prints the value alone: leave out -o %s", e.output))
			}
			return e.WithKV(cmd.Context(), func(ctx context.Context, kv *client.Client) error {
				record, found, err := kv.Get(ctx, []byte(args[0]), client.WithTypes())
				if record.Type == client.TypeBitmap {
					record, found, err = kv.Get(ctx, []byte(args[0]))
				}
				if err != nil {
					return err
				}
				if !found {
					return exit.Negative(fmt.Errorf("there is no key %s", kvtext.Escape([]byte(args[0]))))
				}
				if record.Type != client.TypeString && raw {
					return exit.Refusal(fmt.Errorf("%s holds a %v, which has no single value: leave out --raw", kvtext.Escape([]byte(args[0])), record.Type))
				}
				if record.Type != client.TypeString {
					return e.printCollection(ctx, cmd, kv, []byte(args[0]))
				}
				if raw {
					_, err := unescaped(cmd.OutOrStdout()).Write(record.Value)
					return err
				}
				record.Key = []byte(args[0])
				return e.show(cmd, viewRecord(record), func(io.Writer) {
					fmt.Fprintf(dataOutput(cmd), "%s\n", record.Value)
				})
			})
		},
	}
	cmd.Flags().BoolVar(&raw, "raw", false, "print the bytes of the value and no newline")
	return cmd
}

type writeView struct {
	Applied     bool        `json:"applied"`
	Version     uint64      `json:"version,omitempty"`
	VersionText uint64      `json:"version_text,string,omitempty"`
	Expires     string      `json:"expires,omitempty"`
	Existed     *bool       `json:"existed,omitempty"`
	Previous    *recordView `json:"previous,omitempty"`
}

func newKVDel(e *env) *cobra.Command {
	var version uint64
	cmd := &cobra.Command{
		Use:   "del KEY",
		Short: "Remove a key",
		Long:  "Remove a key. A key that does not exist is no error. Exit code 6: the condition does not hold.",
		Args:  cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			var options []client.WriteOption
			if cmd.Flags().Changed("if-version") {
				options = append(options, ifVersion(cmd, version))
			}
			return e.WithKV(cmd.Context(), func(ctx context.Context, kv *client.Client) error {
				w, err := kv.Delete(ctx, []byte(args[0]), options...)
				if err != nil {
					return err
				}
				said := "removed"
				if !w.Existed {
					said = "there was no such key"
				}
				return e.showWrite(cmd, writeView{Applied: w.Applied, Existed: &w.Existed, Previous: viewPrevious(w)}, said)
			})
		},
	}
	cmd.Flags().Uint64Var(&version, "if-version", 0, "only if the record has this version")
	return cmd
}

// showWrite prints the result of a write. If the write's condition did not hold, showWrite returns an error with exit
// code 6.
func (e *env) showWrite(cmd *cobra.Command, view writeView, said string) error {
	if e.output != outputTable || view.Applied {
		if err := e.show(cmd, view, func(out io.Writer) { fmt.Fprintln(out, said) }); err != nil {
			return err
		}
	}
	if view.Applied {
		return nil
	}
	if p := view.Previous; p != nil && p.Value == nil {
		return exit.Negative(fmt.Errorf("not written: the key holds a %s, version %d", p.Type, p.Version))
	}
	if p := view.Previous; p != nil {
		return exit.Negative(fmt.Errorf("not written: the key holds %q, version %d", *p.Value, p.Version))
	}
	return exit.Negative(errors.New("not written: there is no such key"))
}

func viewPrevious(w client.Write) *recordView {
	if w.Previous == nil {
		return nil
	}
	v := viewRecord(*w.Previous)
	return &v
}
