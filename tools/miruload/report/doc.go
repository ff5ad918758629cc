// Package report renders results for terminals (table.go), as Markdown (markdown.go) and as
// self-contained HTML (html.go).
package report
