package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/miruvor/miruvor/internal/keyspace/plainkeys"
	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/router/client"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
	"github.com/miruvor/miruvor/tools/miructl/bulk/kvtext"
	"github.com/miruvor/miruvor/tools/miructl/exit"
)

func newKVLoad(e *env) *cobra.Command {
	var o bulk.Options
	var text kvtext.Options
	cmd := &cobra.Command{
		Use:   "load FILE",
		Short: "Write every record of a file",
		Long: `Write every record of a file, one "key<TAB>value" per line, with the escapes \t,
\n, \\ and \xNN. FILE - is standard input. If a key is repeated, the last line wins.
Writes with an unknown outcome are retried, so no other client should write these
keys during the load. A line may end in "<TAB>expires=TIME", as kv scan prints it.

CSV has the columns key, value and perhaps expires (2030-01-31T12:00:00Z) or ttl
(90s). JSON lines have fields of these names, or key_base64 and value_base64.
Both are recognized, CSV by its header or the extension .csv. Records that have
expired are skipped.

The file may be UTF-8 or UTF-16 with a byte order mark, with Unix or Windows
line ends. By default, bytes that are not UTF-8 are loaded unchanged, with a warning.
The file is checked before the first write, unless it is a pipe. A load that ends
early names the line to resume from.`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			o.Timeout = e.Timeout
			cmd.SetContext(plainkeys.WithAgent(cmd.Context(), plainkeys.LoadAgent))
			return e.bulk(cmd, args[0], text, func(ctx context.Context, kv *client.Client, file *kvtext.Reader, p *bulk.Progress) (bulkView, error) {
				return bulkView{}, bulk.Load(ctx, kv, file, o, p)
			})
		},
	}
	addBulkFlags(cmd, &o, &text)
	return cmd
}

func newKVVerify(e *env) *cobra.Command {
	var o bulk.Options
	var text kvtext.Options
	var most int
	cmd := &cobra.Command{
		Use:   "verify FILE",
		Short: "Compare the records of a file with the cluster",
		Long: `Read a file in the format of kv load, and report keys that are missing from the
cluster or hold another value or expiry. Keys that are not in the file are ignored.
Exit code 6: there are differences.`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			o.Timeout = e.Timeout
			return e.bulk(cmd, args[0], text, func(ctx context.Context, kv *client.Client, file *kvtext.Reader, p *bulk.Progress) (bulkView, error) {
				found, err := bulk.Verify(ctx, kv, file, o, p)
				return viewDifferences(found, most), err
			})
		},
	}
	addBulkFlags(cmd, &o, &text)
	cmd.Flags().IntVar(&most, "show", 10, "differences to print")
	return cmd
}

func addBulkFlags(cmd *cobra.Command, o *bulk.Options, text *kvtext.Options) {
	cmd.Flags().StringVar((*string)(&text.Format), "format", string(kvtext.Auto),
		"auto, escaped (as kv scan prints), csv, jsonl, tsv (a spreadsheet's export), keys (one per line) or bytes (escaped, not text)")
	cmd.Flags().IntVar(&text.FromLine, "from-line", 1, "the first line to read: skips a title, or resumes a load")
	cmd.Flags().IntVar(&o.Inflight, "inflight", 256, "maximum concurrent requests")
	cmd.Flags().DurationVar(&o.Patience, "patience", time.Minute, "how long to retry one record")
	addCSVFlags(cmd, text, "that of the first row", "if it has the names key and value")
}

func addCSVFlags(cmd *cobra.Command, text *kvtext.Options, defaultSeparator, defaultHeader string) {
	flags := cmd.Flags()
	flags.StringVar(&text.Separator, "separator", "", "the `character` between columns of CSV: ',', ';', '|' or a tab (default: "+defaultSeparator+")")
	flags.StringVar((*string)(&text.Header), "header", "", "whether the first row of CSV names the columns: --header or --header=no (default: "+defaultHeader+")")
	flags.Lookup("header").NoOptDefVal = string(kvtext.HeaderYes)
}

type bulkView struct {
	Records     int64            `json:"records"`
	Bytes       int64            `json:"bytes"`
	Retries     int64            `json:"retries"`
	Expired     int64            `json:"expired"`
	Seconds     float64          `json:"seconds"`
	Differences int              `json:"differences"`
	Shown       []differenceView `json:"shown,omitempty"`
}

type differenceView struct {
	Line  int    `json:"line"`
	Key   string `json:"key"`
	Want  string `json:"want"`
	Found bool   `json:"found"`
	Has   string `json:"has"`
	// WantExpires is the key's expiry in the file, and HasExpires is its expiry in the cluster. They are set only if
	// they differ.
	WantExpires string `json:"want_expires,omitempty"`
	HasExpires  string `json:"has_expires,omitempty"`
}

type bulkRun func(context.Context, *client.Client, *kvtext.Reader, *bulk.Progress) (bulkView, error)

// bulk runs a command such as `kv load` on a file of records. The callback processes the records. Meanwhile bulk
// shows a progress bar, and at the end it prints the result.
func (e *env) bulk(cmd *cobra.Command, path string, text kvtext.Options, run bulkRun) error {
	if err := text.Validate(kvtext.Auto, kvtext.Escaped, kvtext.CSV, kvtext.JSONL, kvtext.TSV, kvtext.Keys, kvtext.Bytes); err != nil {
		return exit.Misuse(err)
	}
	text.Warn = func(message string) { warnf(cmd, "%s", message) }
	file, err := bulk.OpenInput(cmd.Context(), path, cmd.InOrStdin(), text)
	if err != nil {
		return err
	}
	defer file.Close()
	return e.WithKV(cmd.Context(), func(ctx context.Context, kv *client.Client) error {
		var p bulk.Progress
		begin := time.Now()
		finish := draw(cmd.ErrOrStderr(), file.Size, p.Bytes.Load)
		view, err := run(ctx, kv, file.Records, &p)
		finish()
		view.Records, view.Bytes, view.Retries = p.Records.Load(), p.Bytes.Load(), p.Retries.Load()
		view.Expired, view.Seconds = p.Expired.Load(), time.Since(begin).Seconds()
		if err != nil {
			return bulk.ExplainStop(view.Records, file.Records.Format(), err)
		}
		if err := e.show(cmd, view, view.show); err != nil {
			return err
		}
		if view.Differences > 0 {
			return exit.Negative(errors.New(plural.Of(view.Differences, "difference")))
		}
		return nil
	})
}

func viewDifferences(found []bulk.Difference, most int) bulkView {
	view := bulkView{Differences: len(found)}
	for _, d := range found[:min(len(found), max(0, most))] {
		shown := differenceView{
			Line: d.Line, Key: kvtext.Escape(d.Key), Want: kvtext.Escape(d.Want), Found: d.Found, Has: kvtext.Escape(d.Has),
		}
		if d.Found && !d.WantExpiry.Matches(d.HasExpiry) {
			shown.WantExpires, shown.HasExpires = d.WantExpiry.String(), kvtext.Expiry{At: d.HasExpiry}.String()
		}
		view.Shown = append(view.Shown, shown)
	}
	return view
}

func (v bulkView) show(out io.Writer) {
	for _, d := range v.Shown {
		switch {
		case d.Found && d.Has == d.Want:
			fmt.Fprintf(out, "line %d: %s expires %s, the file says %s\n", d.Line, d.Key, d.HasExpires, d.WantExpires)
		case d.Found:
			fmt.Fprintf(out, "line %d: %s holds %s, the file says %s\n", d.Line, d.Key, kvtext.Shorten(d.Has), kvtext.Shorten(d.Want))
		default:
			fmt.Fprintf(out, "line %d: %s is missing\n", d.Line, d.Key)
		}
	}
	if more := v.Differences - len(v.Shown); more > 0 {
		fmt.Fprintf(out, "and %d more\n", more)
	}
	fmt.Fprintf(out, "%s, %s in %.1f s (%.0f per second)", plural.Of(v.Records, "record"), bytesText(uint64(v.Bytes)),
		v.Seconds, float64(v.Records)/max(v.Seconds, 0.001))
	if v.Expired > 0 {
		fmt.Fprintf(out, ", %s skipped", plural.Of(v.Expired, "expired record"))
	}
	if v.Retries > 0 {
		fmt.Fprintf(out, ", %s tried again", plural.Of(v.Retries, "call"))
	}
	fmt.Fprintln(out)
}
