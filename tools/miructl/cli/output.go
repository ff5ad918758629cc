package cli

import (
	"encoding/json"
	"fmt"
	"io"
	"regexp"
	"strings"
	"time"

	"github.com/jedib0t/go-pretty/v6/table"
	"github.com/jedib0t/go-pretty/v6/text"
	"github.com/spf13/cobra"
	"go.yaml.in/yaml/v4"
)

const (
	outputTable = "table"
	outputJSON  = "json"
	outputYAML  = "yaml"
)

// show prints a command's result in the format that --output selects. For JSON and YAML, it encodes "view", with the
// same field names in both. For the default format, it lets the callback print readable text.
func (e *env) show(cmd *cobra.Command, view any, forPeople func(io.Writer)) error {
	out := cmd.OutOrStdout()
	switch e.output {
	case outputJSON:
		encoder := json.NewEncoder(out)
		encoder.SetIndent("", "  ")
		encoder.SetEscapeHTML(false)
		return encoder.Encode(view)
	case outputYAML:
		return writeYAML(out, view)
	default:
		forPeople(out)
		return nil
	}
}

// writeYAML prints a command's result as YAML in block style. It encodes the result as JSON first, so that the
// result's struct needs no YAML tags.
func writeYAML(out io.Writer, view any) error {
	text, err := json.Marshal(view)
	if err != nil {
		return err
	}
	var document yaml.Node
	// Parse the JSON as YAML. Escape control characters first, because the YAML parser would refuse them.
	if err := yaml.Unmarshal([]byte(escapeControls(string(text))), &document); err != nil {
		return err
	}
	toBlockStyle(&document)
	// A long value stays on one line, where grep and sed find all of it.
	text, err = yaml.Dump(&document, yaml.WithV3Defaults(), yaml.WithIndent(2), yaml.WithLineWidth(-1))
	if err != nil {
		return err
	}
	_, err = out.Write(text)
	return err
}

var (
	// fieldName matches the keys that need no quotes in YAML, provided that they do not also match yamlKeyword.
	fieldName   = regexp.MustCompile(`^[a-z][a-z0-9_]*$`)
	yamlKeyword = regexp.MustCompile(`^(y|n|yes|no|on|off|true|false|null)$`)
)

// toBlockStyle converts parsed JSON to YAML's indented block style. String values stay quoted and numbers are not
// rounded, so that parsers of both YAML 1.1 and 1.2 read the same types and values as the JSON had.
func toBlockStyle(n *yaml.Node) {
	n.Style &^= yaml.FlowStyle
	if n.Tag == "!!float" && !strings.Contains(n.Value, ".") {
		// Write 1e-7 as 1.0e-7, because YAML 1.1 would otherwise read it as a string.
		n.Value = strings.Replace(n.Value, "e", ".0e", 1)
	}
	for i, child := range n.Content {
		isKey := n.Kind == yaml.MappingNode && i%2 == 0
		if isKey && fieldName.MatchString(child.Value) && !yamlKeyword.MatchString(child.Value) {
			child.Style = 0
		}
		toBlockStyle(child)
	}
}

// grid prints a table with a header and no borders. The trailing arguments name the numeric columns, which are
// aligned to the right.
func grid(out io.Writer, header table.Row, rows []table.Row, right ...string) {
	t := newGrid(header, rows, right...)
	t.SetOutputMirror(out)
	t.Render()
}

func newGrid(header table.Row, rows []table.Row, right ...string) table.Writer {
	t := table.NewWriter()
	t.SetStyle(table.Style{
		Box: table.BoxStyle{PaddingRight: "   "},
		Format: table.FormatOptions{
			Header: text.FormatUpper,
		},
	})
	var columns []table.ColumnConfig
	for _, name := range right {
		columns = append(columns, table.ColumnConfig{Name: name, Align: text.AlignRight, AlignHeader: text.AlignRight})
	}
	t.SetColumnConfigs(columns)
	t.AppendHeader(header)
	for _, row := range rows {
		for i, cell := range row {
			if s, ok := cell.(string); ok {
				row[i] = escapeControls(s) // Escape now, so that the column widths are computed from the escaped text.
			}
		}
		t.AppendRow(row)
	}
	t.SuppressTrailingSpaces()
	return t
}

// bytesText writes a size as people do: 0 B, 17.0 KiB, 3.2 GiB.
func bytesText(n uint64) string {
	const unit = 1024
	if n < unit {
		return fmt.Sprintf("%d B", n)
	}
	value, names := float64(n)/unit, "KMGTPE"
	for value >= unit && len(names) > 1 {
		value, names = value/unit, names[1:]
	}
	return fmt.Sprintf("%.1f %ciB", value, names[0])
}

// agoText formats an age in milliseconds as a text such as "5s ago".
func agoText(ms uint64) string {
	d := time.Duration(ms) * time.Millisecond
	switch {
	case d < time.Second:
		return "now"
	case d < time.Minute:
		return d.Truncate(time.Second).String() + " ago"
	default:
		return d.Truncate(time.Minute).String() + " ago"
	}
}
