package input

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

var (
	// expandable matches what Path expands: ~ or $NAME at the start of a path, and ${NAME} anywhere. A $NAME later in
	// the path is left alone, because file names may contain dollar signs.
	expandable = regexp.MustCompile(`^~(/|$)|^\$[A-Za-z_]\w*|\$\{[A-Za-z_]\w*\}`)
	// placeholder matches text such as $NAME, $(NAME) or {{name}}, which a shell, Kubernetes or a template engine
	// would normally have replaced with a value.
	placeholder = regexp.MustCompile(`^~\w*|\$[A-Za-z_]\w*|\$\{[^}]*\}|\$\([^)]*\)|\{\{[^}]*\}\}`)
)

// Path expands ${NAME} anywhere in a path, and ~ or $NAME at its start.
//
// A daemon may already have data in a directory that is literally named "~" or "$NAME". So Path expands nothing if
// the unexpanded path exists, or if it names a new file in such a directory.
func Path(text string, warn func(string)) (string, error) {
	expanded, err := expand(text)
	if literal := literalPart(text); (literal == text && text != "") || (literal != "" && !exists(expanded)) {
		whole, _ := filepath.Abs(literal)
		warn(fmt.Sprintf("%q is not expanded, because %q exists under that very name: rename it while no process uses it", text, whole))
		return text, nil
	}
	WarnOfPlaceholder(expanded, warn)
	return expanded, err
}

// WarnOfPlaceholder warns if a value contains a placeholder, such as $NAME, that will not be expanded.
func WarnOfPlaceholder(text string, warn func(string)) {
	if found := placeholder.FindString(text); found != "" {
		warn(fmt.Sprintf("%q is taken literally: write the value itself; only paths expand ~/ and ${NAME}", found))
	}
}

func expand(text string) (string, error) {
	var unset string
	expanded := expandable.ReplaceAllStringFunc(text, func(match string) string {
		name, rest := strings.Trim(match, "${}"), ""
		if match[0] == '~' {
			name, rest = "HOME", match[1:]
		}
		value := os.Getenv(name)
		if value == "" {
			unset = name
		}
		return value + rest
	})
	if unset != "" {
		return "", fmt.Errorf("the variable %s is not set: set it, or write the path in full", unset)
	}
	return expanded, nil
}

// literalPart detects a file or directory whose real name looks like ~ or a variable. It returns the longest existing
// prefix of the path that contains such a name, or "" if there is none. For example, "~/new" gives "~" if a directory
// is literally named "~" and has no entry "new".
func literalPart(path string) string {
	for ; expandable.MatchString(path); path = filepath.Dir(path) {
		if exists(path) {
			return path
		}
	}
	return ""
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}
