package cli

import (
	"fmt"
	"io"
	"strings"

	"github.com/jedib0t/go-pretty/v6/table"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/tools/miructl/bulk"
	"github.com/miruvor/miruvor/tools/miructl/bulk/kvtext"
	"github.com/miruvor/miruvor/tools/miructl/importer"
)

type importView struct {
	importer.Summary

	DryRun        bool             `json:"dry_run"`
	Imported      bool             `json:"imported"`
	Written       int64            `json:"written"`
	Kept          int64            `json:"kept"`
	ExpiredSince  int64            `json:"expired_since"`
	Compared      int64            `json:"compared"`
	Differences   int              `json:"differences"`
	Shown         []differenceView `json:"shown,omitempty"`
	SourceChanged bool             `json:"source_changed"`
}

func (v importView) show(out io.Writer) {
	showRead(out, v.Summary)
	if v.DryRun {
		fmt.Fprintln(out, "dry run: nothing was written")
	}
	if !v.Imported {
		return
	}
	showWritten(out, v.Written, v.Kept, v.ExpiredSince)
	fmt.Fprintf(out, "compared %s: %s\n", plural.Of(v.Compared, "key"), verdictText(v.Differences, v.SourceChanged))
	for _, d := range v.Shown {
		switch {
		case !d.Found:
			fmt.Fprintf(out, "%s is missing\n", d.Key)
		case d.Has == d.Want:
			fmt.Fprintf(out, "%s expires %s, in the source %s\n", d.Key, d.HasExpires, d.WantExpires)
		default:
			fmt.Fprintf(out, "%s holds %s, in the source %s\n", d.Key, kvtext.Shorten(d.Has), kvtext.Shorten(d.Want))
		}
	}
	if more := v.Differences - len(v.Shown); more > 0 {
		fmt.Fprintf(out, "and %d more\n", more)
	}
}

// verdictText calls no copy equal to a source that has changed.
func verdictText(differences int, sourceChanged bool) string {
	if differences == 0 && sourceChanged {
		return "the source has changed meanwhile"
	}
	return plural.Of(differences, "difference")
}

func showWritten(out io.Writer, written, kept, expired int64) {
	fmt.Fprintf(out, "wrote %s", plural.Of(written, "key"))
	if kept > 0 {
		fmt.Fprintf(out, ", kept %s", plural.Of(kept, "existing key"))
	}
	if expired > 0 {
		fmt.Fprintf(out, ", skipped %d that expired meanwhile", expired)
	}
	fmt.Fprintln(out)
}

func showRead(out io.Writer, v importer.Summary) {
	fmt.Fprintf(out, "read %s (%s), %d with an expiry", plural.Of(v.Keys, "key"), bytesText(uint64(v.Bytes)), v.Expiring)
	if v.Collections > 0 {
		fmt.Fprintf(out, ", %s with %s", plural.Of(v.Collections, "collection"), plural.Of(v.Elements, "element"))
	}
	if v.Libraries > 0 {
		fmt.Fprintf(out, ", 1 with %s of functions", plural.Choose(v.Libraries, "library", "libraries"))
	}
	if v.Revision > 0 {
		fmt.Fprintf(out, ", at revision %d", v.Revision)
	}
	if v.Expired > 0 {
		fmt.Fprintf(out, "; %d more had expired", v.Expired)
	}
	fmt.Fprintln(out)
	if len(v.Databases) > 1 {
		fmt.Fprintln(out, strings.Join(viewEach(v.Databases, func(d importer.DatabaseKeys) string {
			return fmt.Sprintf("%d in database %d", d.Keys, d.Database)
		}), ", "))
	}
	if v.Revision > 0 && v.Expiring > 0 {
		fmt.Fprintf(out, "! %s a lease: each expires after the lease's remaining time, and nothing renews it\n",
			plural.Choose(v.Expiring, "key has", "keys have"))
	}
	showLarge(out, v.Large)
	showAbsentCommands(out, v.AbsentCommands)
	if len(v.Omitted) > 0 {
		grid(out, table.Row{"cannot be carried", "count", "examples"}, viewEach(v.Omitted, func(o importer.Omission) table.Row {
			return table.Row{o.Kind, o.Count, strings.Join(o.Examples, ", ")}
		}), "count")
	}
}

func showAbsentCommands(out io.Writer, absent []importer.AbsentCommand) {
	if len(absent) == 0 {
		return
	}
	fmt.Fprintf(out, "! the source's clients have called %s that Miruvor lacks. Check that the application does without:\n", plural.Of(len(absent), "command"))
	grid(out, table.Row{"absent command", "calls"}, viewEach(absent, func(c importer.AbsentCommand) table.Row {
		return table.Row{c.Name, c.Calls}
	}), "calls")
}

func showLarge(out io.Writer, large bulk.Biggest) {
	if large.Count == 0 {
		return
	}
	fmt.Fprintf(out, "! %s can be copied, but may meet a limit: a reply or a script takes at most 64 MiB,\n"+
		"  and less on routers with under 2 GiB of memory. Check that the application reads these keys in parts.\n", plural.Of(large.Count, "collection"))
	showSizedKeys(out, large.Keys)
	if more := large.Count - int64(len(large.Keys)); more > 0 {
		fmt.Fprintf(out, "and %s\n", plural.Of(more, "smaller collection"))
	}
}
