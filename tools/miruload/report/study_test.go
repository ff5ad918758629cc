package report_test

import (
	"bytes"
	"strings"
	"testing"

	"github.com/miruvor/miruvor/tools/miruload/report"
	"github.com/miruvor/miruvor/tools/miruload/result"
)

func study() *result.Study {
	cost := result.Chart{Title: "Cost by <callers>", X: "callers", Y: "us", LogX: true, LogY: true}
	for _, callers := range []float64{1, 64, 4096} {
		cost.Add("put", callers, 1000/callers)
		cost.Add("get", callers, 0) // not measured: it has no logarithm
	}
	return &result.Study{
		Title: "How <cost> grows", Intro: []string{"One thing at a time."},
		Tables: []result.Table{{
			Title: "Cost by callers", Header: []string{"callers", "us"}, Numbers: 0,
			Rows: [][]string{{"1", "1,000"}, {"64", "15.6"}},
		}},
		Charts: []result.Chart{cost},
	}
}

func TestAStudyAsHTML(t *testing.T) {
	var out bytes.Buffer
	if err := report.StudyHTML(&out, study()); err != nil {
		t.Fatal(err)
	}
	contains(t, out.String(), "How &lt;cost&gt; grows", "One thing at a time.", "15.6", "Cost by &lt;callers&gt;", ">4096<")
	if n := strings.Count(out.String(), `class="line"`); n != 1 {
		t.Errorf("%d lines have a legend; the one without points has none", n)
	}
	alone(t, out.String())
}

func TestAStudyAsText(t *testing.T) {
	var out bytes.Buffer
	if err := report.StudyMarkdown(&out, study()); err != nil {
		t.Fatal(err)
	}
	contains(t, out.String(), "# How <cost> grows", "| 64 | 15.6 |")
	out.Reset()
	report.Study(&out, study())
	contains(t, out.String(), "How <cost> grows", "Cost by callers", "15.6")
}
