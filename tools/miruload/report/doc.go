// Package report renders results for terminals (table.go), as Markdown (markdown.go) and as
// self-contained HTML (html.go). Bar charts are SVG files of their own (bars.go).
package report
