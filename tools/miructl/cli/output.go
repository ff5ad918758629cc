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
	"go.yaml.in/yaml/v3"
)

const (
	outputTable = "table"
	outputJSON  = "json"
	outputYAML  = "yaml"
)

// show prints a view in the format of --output. The function forPeople prints the format "table". JSON and YAML both
// use the view's JSON field names.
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

// writeYAML encodes a view as JSON, and converts that to YAML in block style. So a view needs only JSON tags.
func writeYAML(out io.Writer, view any) error {
	text, err := json.Marshal(view)
	if err != nil {
		return err
	}
	var document yaml.Node
	// YAML forbids unescaped control characters.
	if err := yaml.Unmarshal([]byte(escapeControls(string(text))), &document); err != nil {
		return err
	}
	toBlockStyle(&document)
	encoder := yaml.NewEncoder(out)
	encoder.SetIndent(2)
	if err := encoder.Encode(&document); err != nil {
		return err
	}
	return encoder.Close()
}

var (
	// fieldName matches the keys that need no quotes in YAML, provided that they do not also match yamlKeyword.
	fieldName   = regexp.MustCompile(`^[a-z][a-z0-9_]*$`)
	yamlKeyword = regexp.MustCompile(`^(y|n|yes|no|on|off|true|false|null)$`)
)

// toBlockStyle converts parsed JSON to YAML's block style. It keeps the quotes of string values and the digits of
// numbers, so that parsers of YAML 1.1 and 1.2 both get the same types and values as from the JSON.
func toBlockStyle(n *yaml.Node) {
	n.Style &^= yaml.FlowStyle
	if n.Tag == "!!float" && !strings.Contains(n.Value, ".") {
		n.Value = strings.Replace(n.Value, "e", ".0e", 1) // 1e-7 is a string in YAML 1.1
	}
	for i, child := range n.Content {
		isKey := n.Kind == yaml.MappingNode && i%2 == 0
		if isKey && fieldName.MatchString(child.Value) && !yamlKeyword.MatchString(child.Value) {
			child.Style = 0
		}
		toBlockStyle(child)
	}
}

// grid prints rows under a header, in columns without lines. The trailing arguments name the numeric columns, which
// are aligned to the right.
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
