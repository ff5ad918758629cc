package report

import (
	"fmt"
	"io"
	"strings"

	"github.com/jedib0t/go-pretty/v6/table"
	"gonum.org/v1/plot/plotter"

	"github.com/miruvor/miruvor/internal/text/plural"
	"github.com/miruvor/miruvor/tools/miruload/result"
)

// Study prints the title and the result tables of a benchmark as plain text.
func Study(out io.Writer, s *result.Study) {
	fmt.Fprintf(out, "%s\n", s.Title)
	for _, t := range s.Tables {
		fmt.Fprintf(out, "\n%s\n\n%s\n", t.Title, sectionOf(t).table().Render())
	}
}

// StudyMarkdown writes a study as one Markdown document, without its charts.
func StudyMarkdown(out io.Writer, s *result.Study) error {
	var text strings.Builder
	fmt.Fprintf(&text, "# %s\n\n%s\n", s.Title, strings.Join(append([]string{studyHead(s)}, s.Intro...), "\n\n"))
	for _, t := range s.Tables {
		fmt.Fprintf(&text, "\n## %s\n\n", t.Title)
		if t.Intro != "" {
			fmt.Fprintf(&text, "%s\n\n", t.Intro)
		}
		fmt.Fprintf(&text, "%s\n", sectionOf(t).table().RenderMarkdown())
	}
	_, err := io.WriteString(out, text.String())
	return err
}

// StudyHTML writes a benchmark's report, with its tables and charts, as one HTML file.
func StudyHTML(out io.Writer, s *result.Study) error {
	p := page{Title: s.Title, Preamble: append([]string{studyHead(s)}, s.Intro...)}
	for _, t := range s.Tables {
		of := sectionOf(t)
		p.Tables = append(p.Tables, pageTable{of.title, of.intro, of.header, of.rows, t.Numbers})
	}
	var charts []chart
	for _, c := range s.Charts {
		charts = append(charts, chartOf(c))
	}
	return p.write(out, charts)
}

func studyHead(s *result.Study) string {
	m := s.Machine
	return fmt.Sprintf("Measured %s in %.0f s on %s, %s, %s of memory, %s (Linux %s, %s), by miruload %s.",
		s.Started.Format("2006-01-02 15:04 UTC"), s.Seconds, m.CPU, plural.Of(m.Cores, "core"), Bytes(m.MemoryBytes), m.System, m.Kernel, m.Go, s.Version)
}

func sectionOf(t result.Table) section {
	return section{title: t.Title, intro: t.Intro, header: rowOf(t.Header), rows: rowsOf(t.Rows), firstNumber: t.Numbers + 1}
}

func rowsOf(all [][]string) (rows []table.Row) {
	for _, cells := range all {
		rows = append(rows, rowOf(cells))
	}
	return rows
}

func rowOf(cells []string) (row table.Row) {
	for _, cell := range cells {
		row = append(row, cell)
	}
	return row
}

func chartOf(c result.Chart) chart {
	of := chart{title: c.Title, x: c.X, y: c.Y, logX: c.LogX, logY: c.LogY}
	for _, l := range c.Lines {
		drawn := line{name: l.Name}
		for _, p := range l.Points {
			if (c.LogX && p.X <= 0) || (c.LogY && p.Y <= 0) {
				continue // Skip the point, because a logarithmic axis can show only positive values.
			}
			drawn.points = append(drawn.points, plotter.XY(p))
		}
		of.lines = append(of.lines, drawn)
	}
	return of
}
