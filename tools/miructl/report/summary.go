package report

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/miruvor/miruvor/internal/adminview"
)

// Summary lists what a diagnostic report contains, and what could not be collected.
type Summary struct {
	Time    time.Time `json:"time"`
	Miructl string    `json:"miructl"`
	// Health is the cluster's health according to the placement driver. It is nil if no placement driver has
	// answered.
	Health    *adminview.Health `json:"health,omitempty"`
	Processes []ProcessSummary  `json:"processes"`
	// Missing lists the cluster-wide information that could not be collected. Failures that concern a single process
	// are listed under Processes.
	Missing Gaps `json:"missing,omitempty"`
}

// ProcessSummary is the part of the Summary that describes one process.
type ProcessSummary struct {
	Name      string `json:"name"`
	Directory string `json:"directory"`
	Files     int    `json:"files"`
	Version   string `json:"version,omitempty"`
	Readiness string `json:"readiness,omitempty"`
	Missing   Gaps   `json:"missing,omitempty"`
}

// Gaps lists the items that could not be collected, grouped by cause.
type Gaps []Gap

// Gap is a group of items that are missing from the report, all for the same reason.
type Gap struct {
	What []string `json:"what"`
	Why  string   `json:"why"`
}

func (g *Gaps) add(what, why string) {
	if i := slices.IndexFunc(*g, func(gap Gap) bool { return gap.Why == why }); i >= 0 {
		(*g)[i].What = append((*g)[i].What, what)
		return
	}
	*g = append(*g, Gap{[]string{what}, why})
}

// Complete reports whether all diagnostics were collected, for the cluster and for each process.
func (s Summary) Complete() bool {
	return len(s.Missing) == 0 && !slices.ContainsFunc(s.Processes, func(p ProcessSummary) bool { return len(p.Missing) > 0 })
}

// PrintMissing lists what is missing, and why.
func (s Summary) PrintMissing(out io.Writer) {
	if s.Complete() {
		fmt.Fprintln(out, "Nothing is missing.")
		return
	}
	fmt.Fprintln(out, "Missing:")
	list := func(of string, gaps Gaps) {
		for _, gap := range gaps {
			fmt.Fprintf(out, "  %s: %s\n    %s\n", of, strings.Join(gap.What, ", "), strings.ReplaceAll(gap.Why, "\n", "\n    "))
		}
	}
	list("cluster", s.Missing)
	for _, p := range s.Processes {
		list(p.Name, p.Missing)
	}
}

func (s Summary) print(out io.Writer) {
	fmt.Fprintf(out, "Written at %s by %s.\nText that could hold a secret, key or value reads %s.\n\n", s.Time.Format(time.RFC3339), s.Miructl, hidden)
	if s.Health == nil {
		fmt.Fprintln(out, "Health: unknown")
	} else {
		fmt.Fprintln(out, "Health:", s.Health.Title())
		for _, issue := range slices.Concat(s.Health.Findings, s.Health.Warnings, s.Health.Notices) {
			fmt.Fprintln(out, " ", strings.TrimPrefix(issue.Kind+": "+issue.What, ": "))
		}
	}
	fmt.Fprintln(out, "\nProcesses:")
	for _, p := range s.Processes {
		fmt.Fprintf(out, "  %s: %s\n    %s\n", p.Name, cmp.Or(p.Readiness, "no answer"), cmp.Or(p.Version, "version unknown"))
	}
	fmt.Fprintln(out)
	s.PrintMissing(out)
}

func firstLine(text string) string {
	line, _, _ := strings.Cut(text, "\n")
	return line
}
