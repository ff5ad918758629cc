package report

import (
	"fmt"
	"html/template"
	"io"
	"regexp"
	"strings"

	"github.com/miruvor/miruvor/tools/miruload/result"
)

// title is the heading of every benchmark report.
const title = "Miruvor beside its peers: a benchmark"

// Markdown writes a benchmark's results as one Markdown document.
func Markdown(out io.Writer, b *result.Bench) error {
	var text strings.Builder
	fmt.Fprintf(&text, "# %s\n\n%s\n", title, strings.Join(Preamble(b), "\n\n"))
	for _, s := range sections(b) {
		fmt.Fprintf(&text, "\n## %s\n\n%s\n\n%s\n", s.title, s.intro, s.table().RenderMarkdown())
	}
	fmt.Fprintf(&text, "\n## How it was measured\n\n%s\n", strings.Join(method, "\n\n"))
	_, err := io.WriteString(out, text.String())
	return err
}

// method holds the paragraphs of the report that say how to repeat the measurement.
var method = []string{
	"`make bench` in the source tree; BENCH_SECONDS bounds the time. Nothing is tuned: every server runs with its default settings but for what is named here.",
	"**Miruvor** is `miructl playground`: a placement driver, three stores, a router through which all requests go, 16 shards. " +
		"The router's CPU time and the placement driver's are counted. " +
		"A put is answered when a majority has it in memory that outlives the process, and the leader has synced it; a get is linearizable.",
	"**etcd** is three servers with default settings, so a put is answered when a majority has it on disk; " +
		"gets are linearizable. Clients know all three, as they usually do; a follower passes puts on to the leader. " +
		"*Leader alone*: clients connect only to the leader, which is the cheapest way to use etcd until the leader changes.",
	"**Redis** is a master and two replicas with an append-only file; a put is SET and WAIT 1 in one round trip. " +
		"With appendfsync everysec it is answered when two of three have it in memory; " +
		"a failover may still lose it. Gets go to the master without a leadership check. Each caller has its own connection.",
}

// markup converts Markdown to HTML. It supports only bold, italic and code spans, which is all that the report's
// texts use.
func markup(text string) template.HTML {
	text = template.HTMLEscapeString(text)
	for mark, tag := range map[string]string{`\*\*(.+?)\*\*`: "b", "`(.+?)`": "code"} {
		text = regexp.MustCompile(mark).ReplaceAllString(text, "<"+tag+">$1</"+tag+">")
	}
	text = regexp.MustCompile(`\*(.+?)\*`).ReplaceAllString(text, "<i>$1</i>")
	return template.HTML(text)
}
