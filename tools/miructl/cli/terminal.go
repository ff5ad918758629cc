package cli

import (
	"fmt"
	"io"
	"os"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"golang.org/x/term"
)

// escaping is a writer that escapes control characters. It wraps both output streams of every command, so that no
// label, name or error message can control the terminal. Each write must hold whole characters.
type escaping struct{ raw io.Writer }

func (e escaping) Write(text []byte) (int, error) {
	if _, err := io.WriteString(e.raw, escapeControls(string(text))); err != nil {
		return 0, err
	}
	return len(text), nil
}

// escapeControls makes text safe to print on a terminal. It replaces each control character except newline and tab
// with \uNNNN. JSON and YAML strings use the same escape, so output in these formats keeps its meaning.
func escapeControls(text string) string {
	var out strings.Builder
	for len(text) > 0 {
		r, size := utf8.DecodeRuneInString(text)
		switch {
		case r == utf8.RuneError && size == 1:
			fmt.Fprintf(&out, `\x%02x`, text[0])
		case r != '\n' && r != '\t' && unicode.In(r, unicode.Cc, unicode.Bidi_Control, unicode.Zl, unicode.Zp):
			fmt.Fprintf(&out, `\u%04x`, r)
		default:
			out.WriteRune(r)
		}
		text = text[size:]
	}
	return out.String()
}

// unescaped returns the underlying stream of a writer that escapes control characters. Any other writer is returned
// as it is.
func unescaped(w io.Writer) io.Writer {
	if e, ok := w.(escaping); ok {
		return e.raw
	}
	return w
}

// terminalOf returns the file behind a writer, and reports whether that file is a terminal. A command's usual writers
// escape all control characters. So output that must move the cursor, such as a progress bar, has to go directly to
// the file.
func terminalOf(w io.Writer) (*os.File, bool) {
	f, ok := unescaped(w).(*os.File)
	return f, ok && term.IsTerminal(int(f.Fd()))
}

// dataOutput returns the standard output for printing keys and values. A file or a pipe gets the exact bytes. On a
// terminal, control characters are escaped.
func dataOutput(cmd *cobra.Command) io.Writer {
	out := cmd.OutOrStdout()
	if _, ok := terminalOf(out); ok {
		return out
	}
	return unescaped(out)
}

// warnf prints a warning on standard error.
func warnf(cmd *cobra.Command, format string, args ...any) {
	cmd.PrintErrln("miructl: warning:", fmt.Sprintf(format, args...))
}
