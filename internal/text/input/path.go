package input

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

var (
	// expandable matches the parts of a path that Path expands. Except at the start, a variable needs braces, because
	// a dollar sign may be part of a file name.
	expandable = regexp.MustCompile(`^~(/|$)|^\$[A-Za-z_]\w*|\$\{[A-Za-z_]\w*\}`)
	// placeholder matches what shells, Kubernetes and template engines replace.
	placeholder = regexp.MustCompile(`^~\w*|\$[A-Za-z_]\w*|\$\{[^}]*\}|\$\([^)]*\)|\{\{[^}]*\}\}`)
)

// Path expands ${NAME}, and a leading ~ or $NAME. A path that exists under its unexpanded name is left as it is,
// because it may hold a daemon's data. The same goes for the path of a new file in such a directory.
func Path(text string, warn func(string)) (string, error) {
	expanded, err := expand(text)
	if literal := literalPart(text); literal == text && text != "" || literal != "" && !exists(expanded) {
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

// literalPart returns the longest prefix of the path that contains ~ or a variable, yet exists on disk under that
// literal name. It returns "" if there is none.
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
