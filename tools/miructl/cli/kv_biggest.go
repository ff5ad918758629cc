package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"iter"
	"sync/atomic"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/keyspace"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
	"github.com/miruvor/miruvor/tools/miructl/bulk/kvtext"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

// maxBiggest bounds the keys that `kv biggest` holds in memory.
const maxBiggest = 1000

func newKVBiggest(e *env) *cobra.Command {
	var prefix string
	var loose bool
	found := bulk.Biggest{Keys: []bulk.SizedKey{}}
	cmd := &cobra.Command{
		Use:   "biggest",
		Short: "List the keys that take the most bytes",
		Long: `List the keys that take the most bytes, as a quota of storage counts them. The size
of a collection of over 1 MiB is an estimate. The command scans all selected keys
without their values, and needs the permission to read them.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if found.Max < 1 || found.Max > maxBiggest {
				return exit.Misuse(fmt.Errorf("--limit is %d: give 1 to %d", found.Max, maxBiggest))
			}
			err := e.WithKV(cmd.Context(), func(ctx context.Context, kv *client.Client) error {
				return e.findBiggest(cmd, kv.Scan(ctx, client.Range{Prefix: []byte(prefix), KeysOnly: true, WithSizes: true, Loose: loose}), &found)
			})
			if err != nil {
				return err
			}
			return e.show(cmd, found, func(out io.Writer) {
				showSizedKeys(out, found.Keys)
				fmt.Fprintf(out, "scanned %s (%s)\n", plural.Of(found.Count, "key"), bytesText(found.Bytes))
			})
		},
	}
	cmd.Flags().StringVar(&prefix, "prefix", "", "only keys with this prefix")
	cmd.Flags().IntVar(&found.Max, "limit", 20, "how many keys to list")
	addLooseFlag(cmd, &loose)
	return cmd
}

func (e *env) findBiggest(cmd *cobra.Command, records iter.Seq2[client.Record, error], found *bulk.Biggest) error {
	var seen atomic.Int64
	finish := dialog{cmd}.ShowKeys("scanning", -1, seen.Load)
	defer finish()
	for r, err := range records {
		if err != nil {
			return err
		}
		in, key := e.databaseOf(r.Key)
		found.Add(in, key, r.Type, r.Size)
		seen.Add(1)
	}
	return nil
}

// databaseOf returns the database of a scanned key, and the name that Redis clients know it by.
func (e *env) databaseOf(key []byte) (keyspace.Keyspace, []byte) {
	if s := e.Selection; s != nil {
		return keyspace.Namespace{Name: s.Namespace}.Database(s.Database), key
	}
	if in, plain, ok := keyspace.Parse(key); ok {
		return in, plain
	}
	return keyspace.Keyspace{}, key
}

func showSizedKeys(out io.Writer, keys []bulk.SizedKey) {
	if len(keys) == 0 {
		return
	}
	grid(out, table.Row{"size", "type", "namespace", "db", "key"}, viewEach(keys, func(k bulk.SizedKey) table.Row {
		return table.Row{bytesText(k.Bytes), k.Type, cmp.Or(k.Namespace, "-"), k.Database, kvtext.Shorten(k.Key)}
	}), "size", "db")
}
